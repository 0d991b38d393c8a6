// Deploys notes.ts with a plain Compose file, and visits it through all nodes. No request is ever repeated.

import { request as plainRequest } from "node:http";
import { request as secureRequest } from "node:https";
import { join } from "node:path";
import { isHoldBackend } from "#workers/agent/network/ingress/config/hold.ts";
import { parseSamples, parseWorkers } from "#workers/agent/network/ingress/parse-runtime.ts";
import { createProxySocket, MASTER } from "#workers/agent/network/ingress/proxy-socket.ts";
import { type Cluster, waitUntil } from "../cluster.ts";
import { pushProgram } from "../images/talker-image.ts";
import type { Lab } from "../lab.ts";
import { ProjectFolder } from "../project-folder.ts";

const REQUESTS_PER_SECOND = 20;

export type Answer = { status: number | string; body: string; tookMs: number; retryAfter?: string | undefined };
export type Visits = { count: number; failures: string[]; longestMs: number; posted: number[] };

export function pushNotes(lab: Lab, versions = ["v0", "v1", "crashes"]): Promise<string> {
  return pushProgram(lab, join(import.meta.dirname, "notes.ts"), "VERSION", versions);
}

export class Site extends ProjectFolder {
  readonly #hasVolume: boolean;
  readonly #publishedPort: number | undefined;
  #count = 0;

  /** Without `publishedPort`, requests go to the route. */
  constructor(cluster: Cluster, name: string, hasVolume: boolean, publishedPort?: number) {
    super(cluster, name);
    this.#publishedPort = publishedPort;
    this.#hasVolume = hasVolume;
  }

  /** Writes the Compose file. `more` are further keys of the service. */
  use(tag: string, more: object = {}, service = "web"): this {
    const keys = {
      image: `${this.cluster.lab.registry}/notes:${tag}`,
      ...(this.#hasVolume && { volumes: ["data:/data"] }),
      "x-davit": { ingress: [{ host: `${this.name}.test`, port: 8080 }] },
    };
    const volumes = this.#hasVolume ? { data: {} } : {};
    this.write("compose.yaml", { services: { [service]: { ...keys, ...more } }, volumes });
    return this;
  }

  ask(path = "/", { method = "GET", node = "n1" } = {}): Promise<Answer> {
    const [startedMs, servername] = [performance.now(), `${this.name}.test`];
    const target = {
      host: this.cluster.lab.ip(node),
      port: this.#publishedPort,
      servername,
      headers: { host: servername },
    };
    const request = this.#publishedPort === undefined ? secureRequest : plainRequest;
    return new Promise((resolve) => {
      const end = (answer: Omit<Answer, "tookMs">): void =>
        resolve({ ...answer, tookMs: performance.now() - startedMs });
      request({ ...target, path, method, agent: false, rejectUnauthorized: false }, (response) => {
        let body = "";
        response.on("data", (chunk: Buffer) => (body += chunk.toString()));
        response.on("error", ({ message }) => end({ status: message, body }));
        response.on("end", () =>
          end({ status: response.statusCode ?? 0, body, retryAfter: response.headers["retry-after"] }),
        );
      })
        .on("error", ({ message }) => end({ status: message, body: "" }))
        .end();
    });
  }

  /** A first deployment cannot know that a program without an exposed port will listen. */
  async waitUntilServing(): Promise<void> {
    const isServed = async (node: string): Promise<boolean> => (await this.ask("/notes", { node })).status === 200;
    for (const node of this.cluster.nodes) await waitUntil(`${node} serves ${this.name}`, 60_000, () => isServed(node));
  }

  /**
   * Sends requests at a fixed rate while `work` runs. Every second one is a numbered POST. `answered` waits for those that
   * were sent so far.
   */
  async visitDuring(
    work: (answered: () => Promise<unknown>) => Promise<unknown>,
    nodes = this.cluster.nodes,
  ): Promise<Visits> {
    const visits: Visits = { count: 0, failures: [], longestMs: 0, posted: [] };
    const visit = async (number: number): Promise<void> => {
      const [node = "", method] = [nodes[Math.floor(number / 2) % nodes.length], number % 2 === 0 ? "GET" : "POST"];
      if (method === "POST") visits.posted.push(number);
      const { status, tookMs, body } = await this.ask(method === "POST" ? `/notes/${number}` : "/", { method, node });
      visits.count += 1;
      visits.longestMs = Math.max(visits.longestMs, Math.round(tookMs));
      if (status !== 200)
        visits.failures.push(
          `${new Date().toISOString()} ${method} at ${node}: ${status} after ${Math.round(tookMs)} ms: ${body.slice(0, 80)}`,
        );
    };
    const pending: Promise<void>[] = [];
    const timer = setInterval(() => pending.push(visit(this.#count++)), 1_000 / REQUESTS_PER_SECOND);
    await work(() => Promise.all(pending)).finally(() => clearInterval(timer));
    await Promise.all(pending);
    return visits;
  }

  async move(): Promise<void> {
    const { nodes } = this.cluster;
    const from = await this.nodeOf("web");
    await this.must(
      this.#hasVolume
        ? `davit volume move ${this.name}_data ${nodes[(nodes.indexOf(from) + 1) % nodes.length]}`
        : `davit node drain ${from} && davit node activate ${from}`,
    );
    if ((await this.nodeOf("web")) === from) throw new Error(`the task is still on ${from}`);
  }

  /** Returns how many requests the nodes' proxies have held since their start, for all routes. */
  async heldCount(nodes = this.cluster.nodes): Promise<number> {
    const { lab } = this.cluster;
    const sockets = nodes.map((node) => createProxySocket(lab.pathOf(node, "/run/davit-ingress/master.sock")));
    const tables = await Promise.all(
      sockets.map(async (socket) =>
        socket.send(parseWorkers(await socket.send(MASTER, "show proc")).currentPid ?? "", "show stat -1 2 -1"),
      ),
    );
    return tables
      .flatMap((table) => [...parseSamples(table)])
      .reduce((sum, [backend, { counts }]) => sum + (isHoldBackend(backend) ? counts.requests : 0), 0);
  }
}
