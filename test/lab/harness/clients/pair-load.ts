// Keeps changing a cluster with a standby, as clients with a token do: several small writes a second, and a deployment
// every few seconds, each sent to the next member when one fails. It records what was acknowledged, so that a test can
// check that none of it is lost.

import type { SecretView } from "#contract/access/secrets.ts";
import type { ServiceDetailView } from "#contract/services/services.ts";
import { BINARY, waitUntil } from "../cluster.ts";
import { MEMBERS, type PairCluster } from "../pair-cluster.ts";
import { runCommand } from "../run-command.ts";

const WRITE_PAUSE_MS = 100;
const DEPLOY_PAUSE_MS = 3_000;
/** A request to a host without power gets no answer. */
const WRITE_TIMEOUT_MS = 1_000;
const DEPLOY_TIMEOUT_MS = 15_000;

export type LoadResult = {
  readonly writes: number;
  readonly deployments: number;
  /** The acknowledged changes that the primary does not have. */
  readonly lost: readonly string[];
  /** The longest time between two acknowledged writes. */
  readonly outageMs: number;
};

export class PairLoad {
  readonly #cluster: PairCluster;
  readonly #prefix = `ack-${Date.now().toString(36)}`;
  readonly #writes: { readonly name: string; readonly atMs: number }[] = [];
  readonly #deployments: number[] = [];
  readonly #loops: Promise<unknown>;
  #isStopped = false;

  constructor(cluster: PairCluster) {
    this.#cluster = cluster;
    // One writer for each member, so that the time limit of a dead member does not count as an outage.
    const writers = MEMBERS.map((host) => this.#repeat(WRITE_PAUSE_MS, (count) => this.#write(host, count)));
    this.#loops = Promise.all([...writers, this.#repeat(DEPLOY_PAUSE_MS, () => this.#deploy())]);
  }

  /** Waits until a few more writes have been acknowledged, which began after this call. */
  async untilAcknowledged(): Promise<void> {
    const target = this.#writes.length + MEMBERS.length + 3;
    await waitUntil("writes are acknowledged", 120_000, () => this.#writes.length >= target);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#loops;
  }

  /** Stops, compares the acknowledged changes with the state that `host` serves, and deletes the written secrets. */
  async finish(host: string): Promise<LoadResult> {
    await this.stop();
    const member = this.#cluster.member(host);
    const names = (await member.get<readonly SecretView[]>("/v1/secrets")).map(({ name }) => name);
    const lost = this.#writes.map(({ name }) => name).filter((name) => !names.includes(name));
    const newest = this.#deployments.at(-1);
    if (newest !== undefined) {
      const { spec } = await member.get<ServiceDetailView>("/v1/services/churn_web");
      if (!(Number(spec.template.container.env["STAMP"]) >= newest)) lost.push(`deployment ${newest}`);
    }
    for (const name of names.filter((each) => each.startsWith(this.#prefix)))
      await fetch(`http://davit/v1/secrets/${name}`, { method: "DELETE", unix: member.socketPath });
    const gapsMs = this.#writes.slice(1).map(({ atMs }, at) => atMs - (this.#writes[at]?.atMs ?? atMs));
    const outageMs = Math.round(Math.max(0, ...gapsMs));
    return { writes: this.#writes.length, deployments: this.#deployments.length, lost, outageMs };
  }

  async #repeat(pauseMs: number, run: (count: number) => Promise<void>): Promise<void> {
    for (let count = 0; !this.#isStopped; count++) {
      await run(count);
      await Bun.sleep(pauseMs);
    }
  }

  async #write(host: string, count: number): Promise<void> {
    const name = `${this.#prefix}-${host}-${count}`;
    const response = await fetch(`${this.#cluster.urlOf(host)}/v1/secrets/${name}`, {
      method: "PUT",
      headers: { authorization: `Bearer ${this.#cluster.token}`, "content-type": "application/json" },
      body: JSON.stringify({ data: "eA==" }),
      signal: AbortSignal.timeout(WRITE_TIMEOUT_MS),
      keepalive: false,
    }).catch(() => undefined);
    if (response?.ok === true) this.#writes.push({ name, atMs: performance.now() });
  }

  async #deploy(): Promise<void> {
    const { lab, token, urlOf } = this.#cluster;
    for (const host of MEMBERS.filter((each) => lab.isOn(each))) {
      const stamp = Date.now();
      const web = { image: `${lab.registry}/web:v1`, stop_grace_period: "0s", environment: { STAMP: String(stamp) } };
      const { exitCode } = await runCommand([BINARY, "deploy", "-f", "-", "--name", "churn", "--detach"], {
        env: { DAVIT_HOST: urlOf(host), DAVIT_TOKEN: token },
        stdin: JSON.stringify({ services: { web } }),
        timeoutMs: DEPLOY_TIMEOUT_MS,
      });
      if (exitCode === 0) return void this.#deployments.push(stamp);
    }
  }
}

/** Returns the IDs of a stack's running containers on these hosts. */
export async function containerIds({ lab }: PairCluster, stack: string, hosts: readonly string[]): Promise<string[]> {
  const lists = await Promise.all(hosts.map((host) => lab.containers(host, `davit.stack=${stack}`)));
  return lists.flatMap((containers) => containers.map(({ Id }) => Id)).sort();
}
