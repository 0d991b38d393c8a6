// Writes and deploys the stacks for the tests and the benchmark of `x-davit.idle`: WordPress with nginx and MariaDB, and
// a Node.js program with PostgreSQL. Apart from that key, their Compose files are plain.

import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { pushImages } from "../apps/images.ts";
import { PROJECTS } from "../apps/project.ts";
import { type Cluster, waitUntil } from "../harness/cluster.ts";
import type { Lab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";
import type { ServiceText } from "../harness/stack.ts";

const SLEEP_TIMEOUT_MS = 180_000;
const INSTALL_FORM = "weblog_title=Harbour&user_name=owner&admin_password=pw&admin_password2=pw&admin_email=a@b.test";

type ComposeFile = { services: Record<string, ServiceText>; volumes: Record<string, unknown>; [key: string]: unknown };

export function pushSiteImages(lab: Lab): Promise<void> {
  const kinds = ["mariadb", "wordpress", "nginx", "postgres", "node", "checked"];
  return pushImages(lab, kinds.map((kind) => `/apps:${kind}-1`).join(" "));
}

export class Site extends ProjectFolder {
  readonly file: ComposeFile = { "x-davit": { idle: "10s" }, services: {}, volumes: {} };

  appImage(kind: string): string {
    return `${this.cluster.lab.registry}/apps:${kind}-1`;
  }

  /** The settings that give a service the stack's host name. */
  route(port: number): ServiceText {
    return { "x-davit": { ingress: [{ host: `${this.name}.test`, port, tls: "off" }] } };
  }

  apply(flags = ""): Promise<string> {
    this.write("compose.yaml", this.file);
    return this.must(`davit deploy ${flags}`);
  }

  /** Requests a page through the ingress of a node. Throws unless the status is 200. */
  async get(path = "/", node = "n1", init: RequestInit = {}): Promise<string> {
    const answer = await fetch(`http://${this.cluster.lab.ip(node)}${path}`, {
      ...init,
      headers: { host: `${this.name}.test`, "content-type": "application/x-www-form-urlencoded" },
      redirect: "manual",
      keepalive: false,
      signal: AbortSignal.timeout(90_000),
    });
    const text = await answer.text();
    if (answer.status !== 200) throw new Error(`${this.name}${path}: ${answer.status} ${text.slice(0, 200)}`);
    return text;
  }

  /** Returns the text of these files in the cgroups of each running container, with cgroup v1 or v2. */
  async readCgroups(names: readonly string[], node = "n1"): Promise<readonly string[]> {
    const { lab } = this.cluster;
    const tests = names.map((name) => `-name ${name}`).join(" -o ");
    const scripts = (await lab.containers(node, `davit.stack=${this.name}`)).map(
      ({ Id }) => `find $(find /sys/fs/cgroup -type d -name '*${Id}*' -prune) -maxdepth 1 \\( ${tests} \\) | xargs cat`,
    );
    return scripts.length === 0 ? [] : (await lab.on(node, scripts.join("; echo ---; "))).split("---");
  }

  /** Asks the kernel. */
  async isAsleep(node = "n1"): Promise<boolean> {
    const states = await this.readCgroups(["freezer.state", "cgroup.freeze"], node);
    return states.length > 0 && states.every((state) => /^(FROZEN|1)$/m.test(state));
  }

  untilAsleep(node = "n1"): Promise<number> {
    return waitUntil(`${this.name} is asleep`, SLEEP_TIMEOUT_MS, () => this.isAsleep(node), 1_000);
  }
}

export function notesSite(cluster: Cluster, name: string, startMs = 0): Site {
  const site = new Site(cluster, name);
  copyFileSync(join(import.meta.dirname, "notes-app.cjs"), join(site.path, "app.cjs"));
  site.file.volumes = { db: {} };
  site.file.services = {
    db: { image: site.appImage("postgres"), stop_signal: "SIGINT", volumes: ["db:/var/lib/postgresql/data"] },
    app: {
      image: site.appImage("node"),
      command: ["node", "/app.cjs"],
      environment: { START_MS: startMs },
      volumes: ["./app.cjs:/app.cjs:ro"],
      depends_on: ["db"],
      ...site.route(8080),
    },
  };
  return site;
}

export async function deployWordPress(cluster: Cluster, name: string): Promise<Site> {
  const site = new Site(cluster, name);
  copyFileSync(join(PROJECTS, "wp", "nginx.conf"), join(site.path, "nginx.conf"));
  site.file.volumes = { html: {}, db: {} };
  site.file.services = {
    db: { image: site.appImage("mariadb"), volumes: ["db:/var/lib/mysql"] },
    app: {
      image: site.appImage("wordpress"),
      environment: { DB_HOST: "db" },
      volumes: ["html:/var/www/html"],
      depends_on: ["db"],
    },
    web: {
      image: site.appImage("nginx"),
      volumes: ["html:/var/www/html:ro", "./nginx.conf:/etc/nginx/conf.d/default.conf:ro"],
      depends_on: ["app"],
      ...site.route(80),
    },
  };
  await site.apply();
  await site.get("/wp-admin/install.php?step=2", "n1", { method: "POST", body: INSTALL_FORM });
  return site;
}
