// Runs PostgreSQL and a site on one host, beside a service that misbehaves, and tells whether they have noticed.

import { expect } from "vitest";
import type { StatusView } from "#contract/monitoring/status.ts";
import { pushImages } from "../apps/images.ts";
import type { Cluster } from "./cluster.ts";
import { LabStack, type ServiceText } from "./stack.ts";

const PORT = 8080;
const SLOW_MS = 900_000;

export function on(node: string): ServiceText {
  return { deploy: { placement: { constraints: [`node.hostname == ${node}`] } } };
}

export class Neighbours {
  readonly #cluster: Cluster;
  readonly #node: string;
  readonly #stack: LabStack;

  constructor(cluster: Cluster, node: string) {
    this.#cluster = cluster;
    this.#node = node;
    this.#stack = new LabStack(cluster, "shop");
  }

  async deploy(postgresArgs: readonly string[] = []) {
    const image = `${this.#cluster.lab.registry}/apps:postgres15-1`;
    await pushImages(this.#cluster.lab, image);
    const db = {
      image,
      command: ["postgres", ...postgresArgs],
      environment: { POSTGRES_DB: "app" },
      volumes: ["data:/var/lib/postgresql/data"],
      ...on(this.#node),
    };
    const web = { image: this.#stack.image("v1"), ports: [`${PORT}:8080`], ...on(this.#node) };
    const stdin = JSON.stringify({ services: { db, web }, volumes: { data: {} } });
    const argv = ["deploy", "-f", "-", "--name", "shop", "--no-wait-monitor"];
    await this.#cluster.coordinator.must(argv, { stdin, timeoutMs: SLOW_MS });
  }

  sql(query: string) {
    const argv = ["service", "exec", "shop_db", "psql", "-U", "postgres", "-Atc", query];
    return this.#cluster.coordinator.must(argv, { timeoutMs: SLOW_MS });
  }

  /** Runs `work` under requests to the site. No request may fail, the database may not restart, nor the node be lost. */
  async expectUndisturbed(requestsPerSecond: number, timeoutMs: number, work: () => Promise<void>) {
    // This also changes when the server only restarts its processes after a kill.
    const start = "select backend_start from pg_stat_activity where backend_type = 'checkpointer'";
    const startedAt = await this.sql(start);
    const url = `http://${this.#cluster.lab.ip(this.#node)}:${PORT}/`;
    const answers: Promise<string>[] = [];
    const request = () =>
      fetch(url, { keepalive: false, signal: AbortSignal.timeout(timeoutMs) }).then(
        async (answer) => ((await answer.text()) === "" ? "empty" : String(answer.status)),
        String,
      );
    const timer = setInterval(() => answers.push(request()), 1_000 / requestsPerSecond);
    try {
      await work();
    } finally {
      clearInterval(timer);
    }
    expect((await Promise.all(answers)).filter((status) => status !== "200")).toEqual([]);
    expect(answers.length).toBeGreaterThan(0);
    await this.sql("create table if not exists t (n int); insert into t values (1)");
    expect(await this.sql(start)).toBe(startedAt);
    expect(await this.#cluster.coordinator.must(["events", "--type", "node."])).not.toContain("node.lost");
  }

  async problems() {
    return (await this.#cluster.coordinator.get<StatusView>("/v1/status")).problems;
  }
}
