// Sets up a simulated cluster with a standby for one scenario. A service runs on every node, a client saves a change
// five times a second, and the checks of history, leases and the pair watch all that happens.

import { expect } from "vitest";
import { asId } from "#core/base/ids.ts";
import { invariant } from "#core/base/invariant.ts";
import { unchanged } from "#core/commands/base/command.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { Change } from "#core/model/records.ts";
import type { PairStatus } from "#core/pair/status.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { HistoryChecks } from "../checks/history-checks.ts";
import { LeaseChecks } from "../checks/lease-checks.ts";
import { PairChecks } from "../checks/pair-checks.ts";
import { ViolationRecorder } from "../checks/violation.ts";
import { Cluster } from "../world/cluster.ts";
import type { CoordinatorMachine } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import type { SimPair } from "../world/pair.ts";

const WRITE_EVERY_MS = 200;

export class Scenario {
  readonly cluster: Cluster;
  readonly pair: SimPair;
  /** The first primary and the first standby. */
  readonly first: CoordinatorMachine;
  readonly second: CoordinatorMachine;
  readonly findings: ViolationRecorder;
  /** The changes that were acknowledged, with the times of request and answer. */
  readonly saved: { readonly id: string; readonly askedMs: number; readonly answeredMs: number }[] = [];
  #writeCount = 0;

  constructor(nodes: number, seed = "pair") {
    this.cluster = new Cluster({ seed, nodes, hasStandby: true, hasOldAgents: false });
    const { pair, simulation } = this.cluster;
    invariant(pair !== undefined, "the cluster has a standby");
    this.pair = pair;
    [this.first, this.second] = pair.machines;
    this.findings = new ViolationRecorder(() => simulation.nowMs);
    const leases = new LeaseChecks(this.findings, this.cluster);
    simulation.observers.push(new HistoryChecks(this.findings, simulation), leases);
    const checks = PairChecks.of(this.findings, this.cluster);
    simulation.scheduler.afterEach = () => {
      leases.poll();
      checks?.poll();
    };
    this.cluster.start();
    this.run(3_000);
    void this.first.command(deployStack(stackOf("shop", [serviceOf("shop", "web", { replicas: nodes })])));
    this.timeUntil(() => this.containers().length === nodes && this.isWhole);
    this.#keepWriting();
    this.run(1_000 + simulation.chance.below(2_000));
  }

  get nowMs(): number {
    return this.cluster.simulation.nowMs;
  }

  get witness(): Host {
    const { witness } = this.pair;
    invariant(witness !== undefined, "the pair has a witness");
    return witness;
  }

  /** Whether the pair is as well protected as its number of machines allows. */
  get isWhole(): boolean {
    const { status } = this.pair;
    if (this.cluster.running === undefined) return false;
    return this.cluster.nodes.length > 2 ? status?.isProtected === true : status?.problem?.kind === "no_witness";
  }

  statusOf(machine: CoordinatorMachine): PairStatus | undefined {
    return machine.member?.status();
  }

  run(forMs: number): void {
    this.cluster.run(forMs);
  }

  /** Runs until the condition holds, and returns how long that took. Fails after a minute. */
  timeUntil(isDone: () => boolean): number {
    const startedMs = this.nowMs;
    this.cluster.run(60_000, isDone);
    expect(isDone(), this.cluster.simulation.journal.lines.slice(-40).join("\n")).toBe(true);
    return this.nowMs - startedMs;
  }

  /** Runs until a change that is requested from now on is saved, and returns how long that took. */
  timeUntilSaved(): number {
    const startedMs = this.nowMs;
    return this.timeUntil(() => (this.saved.at(-1)?.askedMs ?? 0) > startedMs);
  }

  /** Runs for a while, and returns the number of changes that were saved. */
  savedDuring(forMs: number): number {
    const before = this.saved.length;
    this.run(forMs);
    return this.saved.length - before;
  }

  containers(hosts: readonly Host[] = this.cluster.nodes): readonly string[] {
    return hosts.flatMap(({ engine }) => engine.running.map(({ id, startedMs }) => `${id} ${startedMs}`));
  }

  hostsExcept(...gone: readonly Host[]): readonly Host[] {
    return this.cluster.nodes.filter((host) => !gone.includes(host));
  }

  cutApart(): void {
    const { network } = this.cluster.simulation;
    network.cut(this.first.address, this.second.address);
    network.cut(this.second.address, this.first.address);
  }

  /** Returns the acknowledged changes that the acting coordinator lacks. */
  lostChanges(): readonly string[] {
    return this.saved.map(({ id }) => id).filter((id) => this.cluster.running?.queue.state.userToken.has(id) !== true);
  }

  expectNothingLost(): void {
    expect(this.findings.first).toBeUndefined();
    expect(this.lostChanges()).toEqual([]);
  }

  /** Commits the changes on that machine, and calls `onSaved` when they are acknowledged. */
  commit(machine: CoordinatorMachine, changes: readonly Change[], onSaved: () => void): void {
    if (!machine.isPaused) machine.command(() => ({ ...unchanged(undefined), changes })).then(onSaved, () => undefined);
  }

  #keepWriting(): void {
    this.cluster.simulation.scheduler.after(WRITE_EVERY_MS, undefined, () => this.#keepWriting());
    for (const machine of this.pair.machines) {
      const [id, askedMs] = [`${machine.address} ${++this.#writeCount}`, this.nowMs];
      const record = {
        id: asId<"token">(id),
        index: 1,
        name: id,
        role: "viewer",
        createdAtMs: 0,
        expiresAtMs: 2e12,
      } as const;
      this.commit(machine, [{ op: "put", kind: "userToken", record }], () => {
        this.saved.push({ id, askedMs, answeredMs: this.nowMs });
      });
    }
  }
}
