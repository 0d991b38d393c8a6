// Runs one simulation of the cluster's backups from a seed. Stacks with data are backed up among faults. Then all hosts
// are lost, and the cluster is rebuilt from the newest index, among faults too. Everything must run in the end (B8).

import { clusterBackupOf } from "#core/backups/cluster/entries.ts";
import { rebuildOf } from "#core/facts/cluster/rebuild.ts";
import { dismissRebuild } from "#core/restore/rebuild/steps.ts";
import { ViolationRecorder } from "../checks/violation.ts";
import { SeededRandom } from "../kernel/seeded-random.ts";
import type { RunOptions, RunResult } from "../run-seed.ts";
import { DATA_FAULTS } from "../volumes/run-seed.ts";
import { CommandRunner } from "../workload/command-runner.ts";
import { FaultInjector, FAULTS } from "../workload/faults.ts";
import { UntrustedClients } from "../workload/untrusted-clients.ts";
import { Cluster } from "../world/cluster.ts";
import { BACKUP_FAULT_NAMES, BackedUpCluster } from "./backed-up-cluster.ts";
import { BackupChecks, type BackupHistory, type Index, readNewestIndex } from "./backup-checks.ts";
import { joinHosts, prepareState, rebuildOn } from "./new-hosts.ts";
import { folderOf, Owner, randomShape, type StackShape } from "./owner.ts";
import { RebuildChecks } from "./rebuild-checks.ts";
import { SimRepository } from "./repository.ts";

const FAULT_PHASE_MS = 150_000;
/** Long enough for a rehearsal to see the time of a scheduled backup. */
const REBUILD_FAULT_PHASE_MS = 70_000;
/** A stack's backup may wait ten minutes for its deployment. */
const RECOVERY_DEADLINE_MS = 900_000;
const STEP_MS = 5_000;
/** After this time, restic removes any lock that a killed process has left. */
const LOCKS_EXPIRE_MS = 3 * 3_600_000;

export function runBackupSeed(options: RunOptions): RunResult {
  const run = new BackupRun(options);
  const { seed, stormMs = FAULT_PHASE_MS } = options;
  run.deploy();
  run.backUpWithFaults(stormMs);
  // Every fourth cluster is rebuilt twice, the second time from what the first rebuilt one has saved.
  if (run.rebuild() && seed % 4 === 0) {
    run.backUpWithFaults(stormMs / 3);
    run.rebuild();
  }
  return run.result();
}

/** The hosts of one cluster, and the user who works with them. */
type Hosts = { readonly world: BackedUpCluster; readonly user: CommandRunner; readonly owner: Owner };

class BackupRun {
  readonly #options: RunOptions;
  readonly #chance: SeededRandom;
  readonly #history: BackupHistory;
  readonly #shapes: readonly StackShape[];
  readonly #faultNames: readonly string[];
  readonly #all: Hosts[] = [];
  #hosts: Hosts;

  constructor(options: RunOptions) {
    const { seed, nodes, faults, invariant, isTraced = false } = options;
    const chance = new SeededRandom(`backups ${seed}`);
    const findings = new ViolationRecorder(() => this.#cluster.simulation.nowMs, invariant);
    const part = chance.oneOf(0.05, 0.15, 0.3);
    this.#options = options;
    this.#chance = chance;
    this.#history = { findings, repository: new SimRepository(), log: { count: 0, writes: [] }, requests: new Map() };
    this.#shapes = ["shop", "wiki"].slice(chance.below(2)).map((name) => randomShape(name, chance));
    this.#faultNames = faults ?? [
      ...FAULTS.map(({ name }) => name).filter((name) => DATA_FAULTS.test(name) && chance.happens(part)),
      ...BACKUP_FAULT_NAMES.filter(() => chance.happens(0.3)),
    ];
    const size = nodes ?? chance.oneOf(2, 3, 3, 4);
    this.#hosts = this.#equip(new Cluster({ seed: `backups ${seed}`, nodes: size, isTraced, hasOldAgents: false }));
  }

  get #cluster(): Cluster {
    return this.#hosts.world.cluster;
  }

  #equip(cluster: Cluster): Hosts {
    const { findings, repository } = this.#history;
    cluster.simulation.observers.push(new BackupChecks(this.#history, cluster.state));
    const [world, user] = [new BackedUpCluster(cluster, this.#history), new CommandRunner(cluster, findings)];
    const hosts = { world, user, owner: new Owner({ world, user, repository, shapes: this.#shapes }) };
    this.#all.push(hosts);
    return hosts;
  }

  /** Returns false after a violation. */
  #run(forMs: number): boolean {
    const hasViolation = (): boolean => this.#history.findings.first !== undefined;
    if (!hasViolation()) this.#cluster.run(forMs, hasViolation);
    return !hasViolation();
  }

  /** Calls `act` about every `everyMs`. */
  #runWithFaults(forMs: number, everyMs: number, act: () => void): void {
    const { world } = this.#hosts;
    const { cluster } = world;
    const kinds = [...FAULTS, ...world.faults].filter(({ name }) => this.#faultNames.includes(name));
    const faults = new FaultInjector(cluster, kinds, new UntrustedClients(this.#history.findings, cluster));
    const untilMs = cluster.simulation.nowMs + forMs;
    faults.start();
    while (cluster.simulation.nowMs < untilMs && this.#run(this.#chance.exponential(everyMs))) act();
    if (this.#history.findings.first !== undefined) return;
    faults.stop();
    world.endFaults();
  }

  /** Runs without faults until `unmetCondition` names none. Returns false after a violation. */
  #runUntil(name: "B8 backup" | "B8 rebuild", unmetCondition: () => string | undefined): boolean {
    const { simulation } = this.#cluster;
    const deadlineMs = simulation.nowMs + RECOVERY_DEADLINE_MS;
    while (this.#run(STEP_MS)) {
      const unmet = unmetCondition();
      if (unmet !== undefined && simulation.nowMs < deadlineMs) continue;
      this.#history.findings.check(name, unmet === undefined, () => unmet ?? "");
      return unmet === undefined;
    }
    return false;
  }

  deploy(): void {
    this.#cluster.start();
    this.#run(3_000);
    // A second stack is sometimes deployed only among the faults.
    for (const shape of this.#shapes.slice(0, this.#chance.oneOf(1, 2, 2))) void this.#hosts.owner.deploy(shape);
    this.#run(10_000);
  }

  /** Most clusters are lost in whatever state the faults have left them. */
  backUpWithFaults(forMs: number): void {
    this.#runWithFaults(forMs, this.#chance.oneOf(8_000, 15_000, 25_000), () => this.#hosts.owner.act());
    if (readNewestIndex(this.#history.repository) === undefined || this.#chance.happens(0.2)) this.#backUpAll();
  }

  /** Requests runs until one has saved every stack. */
  #backUpAll(): boolean {
    const earlier = new Set(this.#history.requests.keys());
    this.#history.repository.skippedMs += LOCKS_EXPIRE_MS;
    return this.#runUntil("B8 backup", () => {
      const { run, lastRun, stacks = [] } = clusterBackupOf(this.#cluster.state) ?? {};
      const failure = lastRun?.failure ?? stacks.find((one) => one.failure !== undefined)?.failure;
      if (lastRun !== undefined && !earlier.has(lastRun.id) && failure === undefined) return undefined;
      if (run === undefined) void this.#hosts.owner.backUp();
      return `no backup succeeds: ${failure ?? this.#hosts.world.backend?.activity()?.message}`;
    });
  }

  /** Returns true if all data is back, and has been backed up again. */
  rebuild(): boolean {
    const index = readNewestIndex(this.#history.repository);
    if (index === undefined || this.#history.findings.first !== undefined) return false;
    const checks = this.#replaceHosts(index);
    const { world, user } = this.#hosts;
    const { cluster } = world;
    const otherFiles = this.#occupyFolder(checks);
    const start = (areOldHostsOff: boolean): void =>
      void user.run(areOldHostsOff ? "rebuild" : "rehearse", rebuildOn(cluster, areOldHostsOff), () => {
        checks.isRehearsal &&= !areOldHostsOff;
      });
    const isRehearsal = this.#chance.happens(0.4);
    this.#runWithFaults(REBUILD_FAULT_PHASE_MS, 5_000, () => {
      if (rebuildOf(cluster.state)?.hasNodes !== true || this.#chance.happens(0.1)) start(!isRehearsal);
      checks.poll();
    });
    for (const files of otherFiles) files.length = 0;
    const isRunning = this.#runUntil("B8 rebuild", () => {
      const isOccupied = rebuildOf(cluster.state)?.items.some(({ state }) => state === "occupied") === true;
      if (checks.isRehearsal || isOccupied || rebuildOf(cluster.state)?.isRehearsal === true) start(true);
      return checks.unmetCondition();
    });
    const isComplete = rebuildOf(cluster.state)?.items.every(({ state }) => state === "restored") === true;
    if (!isRunning || !isComplete) return false;
    void user.run("end-rebuild", dismissRebuild());
    const isBackedUp = this.#backUpAll();
    // The user may deploy from now on, so the checks of the rebuild end.
    cluster.simulation.observers.shift();
    return isBackedUp;
  }

  /** The new hosts are as many or fewer, and some have the names of the old ones. */
  #replaceHosts(index: Index): RebuildChecks {
    const { seed, isTraced = false } = this.#options;
    const { nodes, simulation } = this.#cluster;
    for (const host of nodes) host.powerOff();
    const cluster = new Cluster({
      seed: `backups ${seed} rebuild ${this.#all.length}`,
      nodes: this.#chance.oneOf(nodes.length, 1 + this.#chance.below(nodes.length)),
      isTraced,
      hasOldAgents: false,
      rebuild: { file: index.file.copy(), number: this.#all.length, namePrefix: this.#chance.oneOf("n", "host") },
    });
    cluster.run(simulation.nowMs);
    cluster.simulation.journal.write("user", `all hosts are lost; rebuild from the index ${index.id}`);
    prepareState(cluster, index.backup.run?.requestedAtMs ?? 0);
    this.#hosts = this.#equip(cluster);
    const checks = new RebuildChecks(this.#hosts.world, this.#history, index);
    // It must see a container's data before the model creates what is missing.
    cluster.simulation.observers.unshift(checks);
    cluster.machine.start();
    this.#run(1_000);
    void joinHosts(cluster, this.#hosts.user);
    this.#run(2_000);
    return checks;
  }

  /** Sometimes puts other files at the place of a folder, and returns them. */
  #occupyFolder(checks: RebuildChecks): readonly string[][] {
    const shape = this.#shapes.find(({ hasFolder }) => hasFolder);
    if (shape === undefined || !checks.hasWrites(folderOf(shape)) || this.#chance.happens(0.7)) return [];
    checks.occupied.add(folderOf(shape));
    const folders = this.#cluster.nodes.map((host) => this.#hosts.world.data.findOrCreate(host, folderOf(shape)));
    for (const files of folders) files.push("other");
    return folders;
  }

  result(): RunResult {
    const { findings } = this.#history;
    const simulations = this.#all.map(({ world }) => world.cluster.simulation);
    const accepted = Map.groupBy(
      this.#all.flatMap(({ user }) => [...user.accepted]),
      ([kind]) => kind,
    );
    return {
      seed: this.#options.seed,
      violation: findings.result,
      uses: findings.uses,
      hash: simulations.map(({ journal }) => journal.hash).join(""),
      nodes: this.#cluster.nodes.length,
      simulatedMs: this.#cluster.simulation.nowMs,
      events: simulations.reduce((sum, { scheduler }) => sum + scheduler.count, 0),
      faults: this.#faultNames,
      matrix: new Map([...accepted].map(([kind, counts]) => [kind, counts.reduce((sum, [, one]) => sum + one, 0)])),
      leased: { handovers: 0, fences: 0, frozen: 0 },
      lines: simulations.flatMap(({ journal }) => journal.lines),
    };
  }
}
