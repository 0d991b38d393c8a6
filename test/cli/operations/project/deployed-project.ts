// Defines a test fixture: a project's folder whose Compose file is deployed to a test API server with two nodes.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { serve, until } from "#test/api/serving.ts";
import { Harness, type HarnessOptions } from "../../harness.ts";

export const COMPOSE = `
services:
  web:
    image: web:\${WEB:-v1}
    deploy: { replicas: 3 }
    depends_on: { db: { condition: service_started, restart: true } }
    ports: ["8080:80"]
    x-davit: { ingress: [{ host: shop.example.com }] }
  db:
    image: db:\${DB:-v1}
    volumes: [data:/data]
  agent:
    image: agent:v1
    deploy: { mode: global }
  report:
    image: report:v1
    x-davit: { schedule: "* * * * *" }
volumes: { data: {} }
`;

export async function project(compose = COMPOSE) {
  const serving = await serve();
  const { backend, client } = serving;
  backend.model.node("n1");
  backend.model.node("n2");
  const root = mkdtempSync(join(tmpdir(), "davit-project-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const cwd = join(root, "shop");
  mkdirSync(join(cwd, "src"), { recursive: true });
  writeFileSync(join(cwd, "compose.yaml"), compose);
  /** Runs a command line while the cluster works. */
  const davit = async (line: string, options: HarnessOptions = {}) => {
    const cli = new Harness({ client, cwd, ...options });
    let code: number | undefined;
    void cli.run(...line.split(" ")).then((result) => (code = result));
    await until(() => (backend.run(500), code !== undefined), Infinity);
    return { code, stdout: cli.stdout, stderr: cli.stderr, asked: cli.asked };
  };
  const running = async (): Promise<Record<string, number>> =>
    Object.fromEntries((await client("GET /v1/services")).map(({ name, running: count }) => [name, count]));
  const versions = async (): Promise<Record<string, number>> =>
    Object.fromEntries((await client("GET /v1/services")).map(({ name, version }) => [name, version]));
  expect(await davit("deploy")).toMatchObject({ code: 0 });
  return { ...serving, root, cwd, davit, running, versions };
}
