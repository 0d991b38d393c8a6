// A project with a real PostgreSQL whose rows show whether it has started with its data.

import { expect } from "vitest";
import { type Cluster, waitUntil } from "../harness/cluster.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

export const DATA = "/var/lib/postgresql/data";
export const DEPLOY = "davit deploy --no-wait-monitor";
const WAIT_MS = 120_000;
const ROWS = "100";

export type DatabaseFile = { mount?: string; volumes?: object; name?: string; node?: string; db?: object };

export class DatabaseProject extends ProjectFolder {
  get postgres() {
    return `${this.cluster.lab.registry}/apps:postgres15-1`;
  }

  compose({ mount, volumes = {}, name, node, db }: DatabaseFile) {
    const service = {
      image: this.postgres,
      environment: { POSTGRES_DB: "app" },
      volumes: mount === undefined ? [] : [mount],
      ...(node && { deploy: { placement: { constraints: [`node.hostname == ${node}`] } } }),
      ...db,
    };
    this.write("compose.yaml", { name, services: { db: service }, volumes });
  }

  async fill() {
    await this.must(DEPLOY);
    await this.must(`davit exec db psql -U postgres -c "create table t as select generate_series(1, ${ROWS})"`);
  }

  /** Runs a deployment that must be refused in a script, and returns what it has said. */
  async refused(flags = "") {
    const { exitCode, stdout, stderr } = await this.run(`${DEPLOY} ${flags}`);
    expect(exitCode, stdout + stderr).toBe(4);
    return (stdout + stderr).replaceAll(/\s+/g, " ");
  }
}

/** Fails at once if the database answers without its table. */
export function expectRows(project: ProjectFolder) {
  return waitUntil(`${project.name} has its rows`, WAIT_MS, async () => {
    const { stdout, stderr } = await project.run(`davit exec db psql -U postgres -Atc "select count(*) from t"`);
    expect(stderr).not.toContain("does not exist");
    return stdout.trim() === ROWS;
  });
}

export async function untilStatus(cluster: Cluster, text: RegExp) {
  let status = "";
  await waitUntil(`status matches ${text}`, WAIT_MS, async () => {
    status = (await cluster.coordinator.cli(["status"])).stdout.replaceAll(/\s+/g, " ");
    return text.test(status);
  }).catch((error) => expect.fail(`${error}: ${status}`));
  return status;
}

export function quotedIn(text: string, pattern: RegExp) {
  return pattern.exec(text)?.[1] ?? expect.fail(`no ${pattern} in: ${text}`);
}
