// Runs one simulation of volumes from a seed: a small cluster with all volume controllers, a user who works with data,
// and random faults. After the faults, the user follows davit's advice, and all services must run again (D4).

import { volumeView } from "#api/views/volumes/volume-views.ts";
import { commandContextFactory } from "#coordinator/base/command-context.ts";
import type { ClusterBackupInput } from "#coordinator/cluster-backups/cluster-backup-controller.ts";
import type { Controller, ControllerContext } from "#coordinator/controllers/controller.ts";
import { createVolumeControllers } from "#coordinator/volumes/volume-controllers.ts";
import { mountsVolume } from "#core/facts/volumes/volume-users.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { parseStagingName } from "#core/model/volumes/staging-volume.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { OldWriterCheck } from "../checks/at-most-one.ts";
import { reportLoggedBugs } from "../checks/logged-bugs.ts";
import { ViolationRecorder } from "../checks/violation.ts";
import { nextRunTime } from "../fakes/calendar.ts";
import { simHasher } from "../fakes/trust.ts";
import type { Lifetime } from "../kernel/scheduler.ts";
import { SeededRandom } from "../kernel/seeded-random.ts";
import type { RunOptions, RunResult } from "../run-seed.ts";
import { FaultInjector, FAULTS } from "../workload/faults.ts";
import { UntrustedClients } from "../workload/untrusted-clients.ts";
import { Cluster } from "../world/cluster.ts";
import { DataChecks } from "./data-checks.ts";
import { DataOperator } from "./data-operator.ts";
import { AdviceFollower } from "./follow-advice.ts";
import { ProtectionChecks } from "./protection-checks.ts";
import { type DataWitness, SimVolumeClients } from "./volume-clients.ts";
import { UNWRITTEN_SUFFIX, VolumeModel } from "./volume-model.ts";

const FAULT_PHASE_MS = 240_000;
/** Every tenth run is long enough for `auto_promote` to act on a node that nobody has confirmed dead. */
const LONG_FAULT_PHASE_MS = 480_000;
const RECOVERY_DEADLINE_MS = 400_000;
const RECOVERY_STEP_MS = 10_000;
/** Long enough for a host with superseded data to boot, and to stop waiting for a coordinator. */
const COORDINATOR_OUTAGE_MS = 120_000;
const CHECK_INTERVAL_MS = 5_000;
/** The faults that can interrupt work on data. The other simulation covers the rest. */
export const DATA_FAULTS =
  /^(node (cut|isolated)|coordinator (isolated|killed|stopped|paused|loses)|agent (killed|restarted|paused)|host (loses|shut)|engine (restarted|away)|container (dies|removed)|coordinator's disk|wall clock)/;

export const BACKUP = {
  repository: "s3:https://s3.test/backups",
  schedule: { cron: "* * * * *", timezone: "UTC" },
  keep: { last: 2 },
};

export function runVolumeSeed(options: RunOptions): RunResult {
  const run = new VolumeRun(options);
  run.runWithFaults(options.stormMs ?? (options.seed % 10 === 0 ? LONG_FAULT_PHASE_MS : FAULT_PHASE_MS));
  run.runRecovery();
  return run.result(options.seed);
}

/** A database with one or two volumes, which may have a second copy and backups. It may sleep when idle, and may have a lease. */
function randomStack(name: string, chance: SeededRandom): StackSpec {
  const service = serviceOf(name, "db", { replicas: 1, volume: `${name}_data` });
  const { container } = service.template;
  const secondName = `${name}${chance.happens(0.3) ? UNWRITTEN_SUFFIX : "_logs"}`;
  const second = container.mounts.map((mount) => ({ ...mount, volume: secondName, target: "/second" }));
  const mounts = [...container.mounts, ...(chance.happens(0.3) ? second : [])];
  const lease = chance.happens(0.3) && ({ onLeaseLost: "stop", leaseMs: 30_000 } as const);
  const template = { ...service.template, container: { ...container, mounts }, ...lease };
  const sleep = chance.happens(0.3) && { scale: { min: 0, idleMs: 30_000, ports: [5432] } };
  // The lease of one service must also hold back another service that mounts the same volume.
  const hasHelper = lease !== false && chance.fork(name).happens(0.6);
  const helpers = hasHelper ? [serviceOf(name, "helper", { replicas: 1, volume: `${name}_data` })] : [];
  const stack = stackOf(name, [{ ...service, template, ...sleep }, ...helpers]);
  const copy = { everyMs: 60_000, ...(chance.happens(0.4) && { promoteMs: 3_600_000 }) };
  const settings = { ...(chance.happens(0.7) && { copy }), ...(chance.happens(0.6) && { backup: BACKUP }) };
  return { ...stack, volumes: stack.volumes.map((volume) => ({ ...volume, ...settings })) };
}

/** Creates controllers that share their slots and keys with those of the volumes. */
type MoreControllers = (
  context: ControllerContext,
  lifetime: Lifetime,
  shared: Pick<ClusterBackupInput, "slots" | "commandContext" | "decrypt" | "recoveryKey"> &
    Pick<SimVolumeClients, "store">,
) => readonly Controller[];

/** Returns a function that gives the clients of the coordinator that started last. */
export function addVolumeControllers(
  cluster: Cluster,
  model: VolumeModel,
  checks: DataWitness,
  more: MoreControllers = () => [],
): () => SimVolumeClients | undefined {
  const { machine } = cluster;
  let clients: SimVolumeClients | undefined;
  machine.moreControllers = (context, lifetime, { fileCheckTimes }) => {
    clients = new SimVolumeClients(cluster, model, checks, lifetime);
    const ports = { clock: context.clock, random: machine.chance.port, hasher: simHasher, nextRunTime };
    const shared = {
      commandContext: commandContextFactory({ ...ports, hasDnsHook: false }),
      decrypt: (encrypted: string) => encrypted,
      recoveryKey: "AAAAA-BBBBB-CCCCC-DDDDD-EEEEE",
    };
    const { all, stagingCleanup, slots } = createVolumeControllers(
      context,
      clients,
      { ...shared, newPassword: (name) => ({ id: simHasher.hash(name), sealed: btoa(name), isText: true }) },
      fileCheckTimes,
    );
    clients.stagingCleanup = stagingCleanup;
    return [...all, ...more(context, lifetime, { ...shared, slots, store: clients.store })];
  };
  return () => clients;
}

class VolumeRun {
  readonly #cluster: Cluster;
  readonly #findings: ViolationRecorder;
  readonly #model: VolumeModel;
  readonly #checks: DataChecks;
  readonly #operator: DataOperator;
  readonly #faults: FaultInjector;
  readonly #chance: SeededRandom;
  readonly #recoveredServiceIds = new Set<string>();

  constructor({ seed, nodes, isTraced = false, actions, faults = actions && [], invariant }: RunOptions) {
    const chance = new SeededRandom(`volumes ${seed}`);
    const cluster = new Cluster({
      seed: `volumes ${seed}`,
      nodes: nodes ?? chance.oneOf(2, 3, 3, 4),
      isTraced,
      hasOldAgents: false,
    });
    const { simulation } = cluster;
    simulation.peerIntervalMs = 30_000;
    const findings = new ViolationRecorder(() => simulation.nowMs, invariant);
    const model = new VolumeModel(cluster);
    const checks = new DataChecks(findings, cluster, model);
    simulation.observers.push(
      checks,
      new ProtectionChecks(findings, cluster, model),
      new OldWriterCheck(findings, cluster),
      model,
    );
    reportLoggedBugs(simulation.journal, findings);
    const clients = addVolumeControllers(cluster, model, checks);
    const outages = new SeededRandom(`outages ${seed}`);
    checks.onSuperseded = () => {
      if (!outages.happens(0.6)) return;
      simulation.scheduler.after(0, undefined, () => cluster.machine.powerOff());
      simulation.scheduler.after(COORDINATOR_OUTAGE_MS, undefined, () => cluster.machine.powerOn());
    };
    const stacks = ["shop", "wiki"].slice(chance.below(2)).map((name) => randomStack(name, chance));
    const part = chance.oneOf(0.1, 0.25, 0.5);
    const kinds = FAULTS.filter(
      ({ name }) => faults?.includes(name) ?? (DATA_FAULTS.test(name) && chance.happens(part)),
    );
    this.#operator = new DataOperator({
      cluster,
      model,
      checks,
      findings,
      stacks,
      actions,
      isAboutMoves: actions === undefined && seed % 4 === 1,
      clients,
    });
    this.#faults = new FaultInjector(cluster, kinds, new UntrustedClients(findings, cluster));
    [this.#cluster, this.#findings, this.#model, this.#checks, this.#chance] = [
      cluster,
      findings,
      model,
      checks,
      chance,
    ];
  }

  /** Returns false after a violation. */
  #run(forMs: number): boolean {
    const hasViolation = (): boolean => this.#findings.first !== undefined;
    for (let leftMs = forMs; leftMs > 0 && !hasViolation(); leftMs -= CHECK_INTERVAL_MS) {
      this.#cluster.run(Math.min(leftMs, CHECK_INTERVAL_MS), hasViolation);
      this.#checks.poll();
    }
    return !hasViolation();
  }

  runWithFaults(forMs: number): void {
    const { simulation } = this.#cluster;
    this.#cluster.start();
    this.#run(3_000);
    this.#operator.act();
    this.#run(15_000);
    this.#faults.start();
    const everyMs = this.#chance.oneOf(3_000, 8_000, 15_000);
    while (simulation.nowMs < forMs && this.#run(this.#chance.exponential(everyMs))) this.#operator.act();
  }

  runRecovery(): void {
    const { simulation } = this.#cluster;
    this.#faults.stop();
    this.#model.fullHosts.clear();
    this.#model.failingHosts.clear();
    const user = new AdviceFollower(this.#cluster, this.#operator);
    this.#findings.count("D4 recovery");
    const deadlineMs = simulation.nowMs + RECOVERY_DEADLINE_MS;
    while (this.#run(RECOVERY_STEP_MS)) {
      const unmet = this.#unmetCondition();
      if (unmet === undefined) return;
      if (simulation.nowMs > deadlineMs) return this.#findings.report("D4", unmet);
      void user.act();
    }
  }

  #unmetCondition(): string | undefined {
    const { state, nodes, machine } = this.#cluster;
    if (machine.running === undefined) return "no coordinator runs";
    if (state.volumeTransfer.size > 0) return "a transfer has neither finished nor ended";
    const deletions = [...state.volumeDeletion.values()].flatMap(({ targets }) => targets);
    const members = nodes.filter(({ isSupervised }) => isSupervised);
    if (deletions.some(({ nodeId }) => members.some(({ id }) => id === nodeId))) return "a deletion has not finished";
    const [stoppedService] = this.#stoppedServices();
    if (stoppedService !== undefined) return stoppedService;
    for (const volume of state.volume.values()) {
      const { copy, noCopyReason, nodes: dataNodes } = volumeView(state, volume);
      const isUsed = [...state.service.values()].some((service) => mountsVolume(state, service, volume));
      if (isUsed && volume.copy !== undefined && (copy?.at ?? copy?.message ?? noCopyReason) === undefined)
        return `${volume.name} on ${dataNodes.join()} has no second copy, and davit does not say why`;
    }
    for (const host of members) {
      const staging = [...this.#model.diskOf(host).entries.keys()].find(parseStagingName);
      if (staging !== undefined) return `${staging} is left on ${host.name}`;
    }
    return undefined;
  }

  /** Describes the services that do not run. One that has run since the faults ended may sleep. */
  #stoppedServices(): readonly string[] {
    const { service, task, taskStatus } = this.#cluster.state;
    return [...service.values()].flatMap(({ id, name, idleReplicas }) => {
      const tasks = [...task.values()].filter(({ serviceId, desired }) => serviceId === id && desired === "running");
      const isRunning = tasks.some((one) => taskStatus.get(one.id)?.state === "running");
      if (isRunning) this.#recoveredServiceIds.add(id);
      if (isRunning || (idleReplicas !== undefined && this.#recoveredServiceIds.has(id))) return [];
      return `${name} does not run: ${tasks.map((one) => one.waitReason ?? taskStatus.get(one.id)?.reason).join("; ")}`;
    });
  }

  result(seed: number): RunResult {
    const { simulation, nodes } = this.#cluster;
    return {
      seed,
      violation: this.#findings.result,
      uses: this.#findings.uses,
      hash: simulation.journal.hash,
      nodes: nodes.length,
      simulatedMs: simulation.nowMs,
      events: simulation.scheduler.count,
      faults: this.#faults.kinds.map(({ name }) => name),
      matrix: new Map([...this.#operator.accepted, ...this.#checks.eventCounts]),
      leased: { handovers: 0, fences: 0, frozen: 0 },
      lines: simulation.journal.lines,
    };
  }
}
