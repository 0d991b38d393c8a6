// Keeps changing the cluster of a chaos run through both coordinators, with small writes and with deployments, and finds
// the changes that were acknowledged but are gone. It also asks both coordinators whether they are the primary.

import { join } from "node:path";
import type { SecretView } from "#contract/access/secrets.ts";
import type { ServiceDetailView } from "#contract/services/services.ts";
import { BINARY } from "../harness/cluster.ts";
import { MEMBERS, type PairCluster } from "../harness/pair-cluster.ts";
import { type CommandResult, runCommand } from "../harness/run-command.ts";
import { callApi } from "./api.ts";
import { type Attempts, nowMs } from "./attempts.ts";
import { ATTEMPT_INTERVAL_MS, type PrimaryClaim } from "./report.ts";

const CLAIM_INTERVAL_MS = 500;
const DEPLOY_INTERVAL_MS = 25_000;
const DEPLOY_TIMEOUT_MS = 15_000;

export class Changes {
  readonly lost: string[] = [];
  readonly claims: PrimaryClaim[] = [];
  /** While true, no deployment begins, so that the rollouts can end. */
  areDeploymentsPaused = false;
  writeCount = 0;
  readonly #cluster: PairCluster;
  readonly #isAway: (host: string) => boolean;
  readonly #unverifiedSecrets = new Set<string>();
  /** The stamps of the acknowledged deployments, oldest first. */
  readonly #stamps: number[] = [];
  #nextStamp = 1;
  #isDeploying = false;

  constructor(cluster: PairCluster, isAway: (host: string) => boolean) {
    this.#cluster = cluster;
    this.#isAway = isAway;
  }

  get deploymentCount(): number {
    return this.#stamps.length;
  }

  start(attempts: Attempts): void {
    attempts.repeat(ATTEMPT_INTERVAL_MS, (count) => {
      const host = this.#memberFor(count);
      attempts.start("davit's API", host, () => this.#write(host, `write-${count}`));
    });
    attempts.repeat(DEPLOY_INTERVAL_MS, (count) => (this.areDeploymentsPaused ? undefined : this.deploy(count)));
    for (const host of MEMBERS) attempts.repeat(CLAIM_INTERVAL_MS, () => this.#recordClaim(host));
  }

  /** Does nothing while another deployment is being sent. */
  async deploy(count: number): Promise<CommandResult | undefined> {
    if (this.#isDeploying) return undefined;
    this.#isDeploying = true;
    const { lab, token, urlOf } = this.#cluster;
    const host = this.#memberFor(count);
    // The next deployment would hide a lost one. Without an answer now, a later call checks.
    await this.#verifyDeployment(host).catch(() => undefined);
    const stamp = this.#nextStamp++;
    const result = await runCommand([BINARY, "deploy", "-f", join(import.meta.dirname, "updated.yaml"), "--detach"], {
      env: { DAVIT_HOST: urlOf(host), DAVIT_TOKEN: token, REGISTRY: lab.registry, STAMP: String(stamp) },
      timeoutMs: DEPLOY_TIMEOUT_MS,
    });
    if (result.exitCode === 0) this.#stamps.push(stamp);
    this.#isDeploying = false;
    return result;
  }

  /** Adds the missing changes to `lost`, and deletes the secrets that it has found. Throws if the API does not answer. */
  async verify(host: string): Promise<void> {
    await this.#verifyDeployment(host);
    const expected = [...this.#unverifiedSecrets];
    const found = new Set(
      ((await callApi(this.#cluster, host, "GET", "secrets")) as SecretView[]).map(({ name }) => name),
    );
    for (const name of expected) {
      this.#unverifiedSecrets.delete(name);
      if (found.has(name)) await callApi(this.#cluster, host, "DELETE", `secrets/${name}`);
      else this.lost.push(`secret ${name}`);
    }
  }

  /** A deployment without an answer may arrive at any time, so only an older acknowledged stamp shows a loss. */
  async #verifyDeployment(host: string): Promise<void> {
    const stamps = [...this.#stamps];
    const { spec } = (await callApi(this.#cluster, host, "GET", "services/updated_start-first")) as ServiceDetailView;
    const index = stamps.indexOf(Number(spec.template.container.env["STAMP"]));
    if (index < 0) return;
    for (const name of stamps.slice(index + 1).map((stamp) => `deployment ${stamp}`))
      if (!this.lost.includes(name)) this.lost.push(name);
  }

  async #write(host: string, name: string): Promise<void> {
    await callApi(this.#cluster, host, "PUT", `secrets/${name}`, { data: "eA==" });
    this.#unverifiedSecrets.add(name);
    this.writeCount += 1;
  }

  /** Uses the member's own socket, which also answers while its host is cut off. */
  async #recordClaim(host: string): Promise<void> {
    const startMs = nowMs();
    const { state, answeredBy, term } = (await this.#cluster.member(host).view()) ?? {};
    if (state !== "waiting" && answeredBy !== undefined && term !== undefined)
      this.claims.push({ host: answeredBy, term, startMs, endMs: nowMs() });
  }

  #memberFor(count: number): string {
    const present = MEMBERS.filter((host) => !this.#isAway(host));
    return present[count % present.length] ?? MEMBERS[0];
  }
}
