// Runs one simulation from a seed. A cluster of random size gets user actions and random faults for a while, and must
// then reach a steady state without faults. All invariant checks observe the run.

import { runBackupSeed } from "./backups/run-seed.ts";
import { AtMostOneChecks } from "./checks/at-most-one.ts";
import { DeadlineCheck } from "./checks/deadline-check.ts";
import { EngineChecks, FOREIGN_CONTAINER } from "./checks/engine-checks.ts";
import { HistoryChecks } from "./checks/history-checks.ts";
import { JobChecks, overdueJobs } from "./checks/job-checks.ts";
import { LeaseChecks } from "./checks/lease-checks.ts";
import { reportLoggedBugs } from "./checks/logged-bugs.ts";
import { LOST_NODE_RULE, ENGINE_DOWN_RULE } from "./checks/loss-checks.ts";
import { MoveChecks } from "./checks/move-checks.ts";
import { NetworkChecks } from "./checks/network-checks.ts";
import { PairChecks } from "./checks/pair-checks.ts";
import { PlanChecks } from "./checks/plan-checks.ts";
import { missedPlanSteps, unmetConditions } from "./checks/steady-state-checks.ts";
import { ViolationRecorder, type Violation } from "./checks/violation.ts";
import { NEEDLESS_WAIT_RULE } from "./checks/wait-checks.ts";
import type { SeededRandom } from "./kernel/seeded-random.ts";
import { FAILOVER_RULE, SiteChecks } from "./sites/site-checks.ts";
import { SITE_FAULTS } from "./sites/site-workload.ts";
import { LeavingChecks } from "./stacks/leaving-checks.ts";
import { RollbackChecks } from "./stacks/rollback-checks.ts";
import { type StackChecks, StackOwner } from "./stacks/stack-owner.ts";
import { runUndoSeed } from "./undo/run-seed.ts";
import type { ActionName } from "./volumes/data-operator.ts";
import { runVolumeSeed } from "./volumes/run-seed.ts";
import { type Fault, FaultInjector, FAULTS, type CoverageMatrix } from "./workload/faults.ts";
import { type CommandName, Operator } from "./workload/operator.ts";
import { PAIR_FAULTS } from "./workload/pair-faults.ts";
import { ServiceGenerator, type ServiceTrait } from "./workload/services.ts";
import { UntrustedClients } from "./workload/untrusted-clients.ts";
import { Cluster } from "./world/cluster.ts";

const FAULT_PHASE_MS = 240_000;
/** The leases of edge nodes last minutes. */
const SITES_FAULT_PHASE_MS = 600_000;
/** A coordinator whose wake-up is due has planned within this time. */
const WAKE_MS = 50;
/** The simulated time allowed to reach a steady state after the faults. Backoffs are capped at one minute. */
const RECOVERY_DEADLINE_MS = 180_000;
/** Extra time per node, because updates may proceed one node at a time with a slow pull on each. */
const RECOVERY_PER_NODE_MS = 60_000;
/**
 * How long jobs keep running after the faults. The slowest schedule fires every two minutes, and most fire within
 * seconds.
 */
const JOBS_MS = 30_000;
const OVERDUE_MS = 4_000;
/** The steady state must hold unchanged for this long. */
const STABLE_MS = 12_000;
/** The mean interval between checks that the incremental planner has missed nothing. */
const CHECK_INTERVAL_MS = 10_000;

export type RunOptions = {
  readonly seed: number;
  /** The simulated time with faults, before the recovery. The default makes a whole run last 300 s on average. */
  readonly stormMs?: number;
  readonly nodes?: number;
  readonly isTraced?: boolean;
  /** Enables exactly these kinds of faults. If absent, a random subset is used. */
  readonly faults?: readonly string[];
  /** The number of jobs in each stack. If absent, a small random number is used. */
  readonly jobs?: number;
  /** The user gives only these commands, and gives them often. */
  readonly commands?: readonly CommandName[];
  /** All services have this trait. */
  readonly services?: ServiceTrait;
  /** Runs the simulation of volumes instead. */
  readonly isAboutVolumes?: boolean;
  /** Runs the simulation of the cluster's backups and its rebuild instead. */
  readonly isAboutBackups?: boolean;
  /** Runs the simulation of updates that are undone with their data instead. */
  readonly isAboutUndo?: boolean;
  /** Gives the coordinator a standby, and adds the faults and checks of a pair. */
  readonly hasStandby?: boolean;
  /** Adds edge nodes in two sites, with their faults, commands and checks. `nodes` then counts the main site. */
  readonly hasSites?: boolean;
  /** The user deploys and rolls back the releases of one application, and the checks of a stack apply. */
  readonly isAboutStacks?: boolean;
  /** The user of the simulation of volumes does only these things, and no faults happen unless `faults` names some. */
  readonly actions?: readonly ActionName[];
  /** The run continues after violations of other invariants than this one. */
  readonly invariant?: string;
};

/**
 * Counts for tasks with a task lease: moves to another host, kills by the watchdog, and overlaps while a machine was
 * suspended.
 */
export type AtMostOneStats = { readonly handovers: number; readonly fences: number; readonly frozen: number };

export type RunResult = {
  readonly seed: number;
  readonly violation: Violation | undefined;
  readonly hash: string;
  readonly nodes: number;
  readonly simulatedMs: number;
  readonly events: number;
  readonly faults: readonly string[];
  readonly matrix: CoverageMatrix;
  /** How often each check and each exemption applied. */
  readonly uses: ReadonlyMap<string, number>;
  /** Statistics for services that must never run twice. */
  readonly leased: AtMostOneStats;
  readonly lines: readonly string[];
};

/** Runs one seed. The same options always give the same events and result. */
export function runSeed(options: RunOptions): RunResult {
  if (options.isAboutVolumes === true) return runVolumeSeed(options);
  if (options.isAboutBackups === true) return runBackupSeed(options);
  if (options.isAboutUndo === true) return runUndoSeed(options);
  const run = new Run(options);
  run.runWithFaults(options.stormMs ?? (options.hasSites === true ? SITES_FAULT_PHASE_MS : FAULT_PHASE_MS));
  run.runRecovery();
  return run.result();
}

class Run {
  readonly cluster: Cluster;
  readonly #seed: number;
  readonly #findings: ViolationRecorder;
  readonly #engines: EngineChecks;
  readonly #atMostOne: AtMostOneChecks;
  readonly #operator: Operator;
  readonly #faults: FaultInjector;
  readonly #untrustedClients: UntrustedClients;
  readonly #pair: PairChecks | undefined;
  readonly #stackChecks: StackChecks | undefined;
  readonly #owner: StackOwner | undefined;
  #isActing = true;

  constructor(options: RunOptions) {
    this.#seed = options.seed;
    const drawn = new RandomSetup(options);
    this.cluster = drawn.cluster;
    const { simulation } = this.cluster;
    this.#findings = new ViolationRecorder(() => simulation.nowMs, options.invariant);
    this.#engines = new EngineChecks(this.#findings, simulation, () => this.cluster.state);
    this.#atMostOne = new AtMostOneChecks(this.#findings, this.cluster, this.#engines);
    const history = new HistoryChecks(this.#findings, simulation);
    const leases = new LeaseChecks(this.#findings, this.cluster);
    const jobs = new JobChecks(this.#findings, this.cluster);
    this.#untrustedClients = new UntrustedClients(this.#findings, this.cluster);
    const network = new NetworkChecks(this.#findings, this.cluster);
    simulation.observers.push(
      history,
      leases,
      this.#engines,
      this.#atMostOne,
      new PlanChecks(this.#findings, this.cluster.nodes, this.cluster.members),
      jobs,
      network,
      this.#untrustedClients,
      new MoveChecks(this.#findings, this.cluster.nodes),
    );
    this.#pair = PairChecks.of(this.#findings, this.cluster);
    const sites = this.cluster.sites && new SiteChecks(this.#findings, this.cluster);
    if (sites !== undefined) simulation.observers.push(sites);
    if (options.isAboutStacks === true) {
      const rollbacks = new RollbackChecks(this.#findings, this.cluster);
      const leaving = new LeavingChecks(this.#findings, this.cluster);
      this.#stackChecks = { rollbacks, leaving };
      simulation.observers.push(rollbacks, leaving);
    }
    simulation.scheduler.afterEach = () => {
      this.#stackChecks?.leaving.poll();
      sites?.poll();
      this.#pair?.poll();
      leases.poll();
      history.poll();
      network.poll();
    };
    reportLoggedBugs(simulation.journal, this.#findings);
    const maker = new ServiceGenerator(simulation, drawn.areBadImagesMade, options.jobs, options.services);
    this.#operator = new Operator(this.cluster, maker, history, this.#engines);
    this.#owner = this.#stackChecks && new StackOwner(this.cluster, maker, this.#operator, this.#stackChecks);
    this.#faults = new FaultInjector(this.cluster, drawn.faults, this.#untrustedClients);
    for (const host of this.cluster.nodes) {
      const neighbour = host.engine.put(`${FOREIGN_CONTAINER}-${host.name}`, {}, undefined);
      host.engine.start(neighbour);
    }
    this.#scheduleUserAction(drawn.actEveryMs, options.commands);
    this.#scheduleChecks(simulation.chance.fork("looks"), [
      new DeadlineCheck(this.#findings, this.cluster, LOST_NODE_RULE),
      new DeadlineCheck(this.#findings, this.cluster, ENGINE_DOWN_RULE),
      new DeadlineCheck(this.#findings, this.cluster, NEEDLESS_WAIT_RULE),
      ...(sites === undefined ? [] : [new DeadlineCheck(this.#findings, this.cluster, FAILOVER_RULE)]),
    ]);
  }

  #scheduleChecks(chance: SeededRandom, checks: readonly { poll(): void }[]): void {
    const { scheduler } = this.cluster.simulation;
    scheduler.after(chance.exponential(CHECK_INTERVAL_MS), undefined, () => {
      for (const check of checks) check.poll();
      // A step that is due in this millisecond runs in the next, so check again before reporting.
      const before = missedPlanSteps(this.cluster, this.#findings);
      if (before.length > 0)
        scheduler.after(WAKE_MS, undefined, () => {
          for (const { invariant, sentence } of missedPlanSteps(this.cluster, this.#findings))
            if (before.some((one) => one.sentence === sentence)) this.#findings.report(invariant, sentence);
        });
      this.#scheduleChecks(chance, checks);
    });
  }

  #scheduleUserAction(everyMs: number, commands: RunOptions["commands"]): void {
    const { simulation } = this.cluster;
    const chance = simulation.chance.fork(`acts ${simulation.scheduler.count}`);
    simulation.scheduler.after(chance.exponential(everyMs), undefined, () => {
      if (!this.#isActing) return;
      if (this.#owner === undefined) this.#operator.act(commands);
      else this.#owner.act();
      this.#scheduleUserAction(everyMs, commands);
    });
  }

  get #hasViolation(): () => boolean {
    return () => this.#findings.first !== undefined;
  }

  runWithFaults(forMs: number): void {
    this.cluster.start();
    this.cluster.run(3_000, this.#hasViolation);
    this.#operator.addGpus();
    if (this.#owner === undefined) this.#operator.deployNew();
    else this.#owner.deploy();
    this.cluster.run(5_000, this.#hasViolation);
    this.#faults.start();
    if (this.#findings.first === undefined) this.cluster.run(forMs, this.#hasViolation);
  }

  runRecovery(): void {
    const { simulation, state, nodes } = this.cluster;
    this.#isActing = false;
    if (this.#findings.first !== undefined) return;
    this.#faults.stop();
    // Act as a user who makes sure that the remaining services can run at all.
    this.#pair?.awaitRepair();
    if (!this.cluster.run(10_000, this.#hasViolation)) return;
    for (const host of nodes)
      if (state.node.get(host.id)?.confirmedDeadAtMs !== undefined) this.#operator.availability(host, "active");
    if (nodes.every((host) => state.node.get(host.id)?.availability !== "active"))
      for (const host of nodes) this.#operator.availability(host, "active");
    if (simulation.chance.happens(this.#owner === undefined ? 0.7 : 0.2)) this.#operator.fixBrokenImages();
    this.#untrustedClients.checkStaleCoordinators();
    this.cluster.resetMisledNodes();
    this.#checkDueJobsStart();
    this.#operator.suspendAll();
    this.#awaitSteadyState();
    if (this.#findings.first === undefined) this.#pair?.checkLossOfOneMachine();
    if (this.#owner !== undefined) this.#endWithReleases(this.#owner);
  }

  /** Without faults, every run also gets a rollback and a release that can succeed. */
  #endWithReleases(owner: StackOwner): void {
    for (const step of [() => owner.rollBack(true), () => owner.deployMended()]) {
      if (this.#findings.first !== undefined) return;
      step();
      this.#awaitSteadyState();
    }
  }

  /**
   * Checks that due jobs start once the faults have ended. The caller then suspends them, because active jobs prevent a
   * steady state.
   */
  #checkDueJobsStart(): void {
    if (this.cluster.state.job.size === 0 || !this.cluster.run(JOBS_MS, this.#hasViolation)) return;
    this.#findings.count("S16 due runs start");
    const before = overdueJobs(this.cluster);
    if (before.size === 0 || !this.cluster.run(OVERDUE_MS, this.#hasViolation)) return;
    for (const [key, sentence] of overdueJobs(this.cluster))
      if (before.has(key)) this.#findings.report("S16", sentence);
  }

  /** Runs until the cluster has been in steady state for STABLE_MS, and reports a violation at the deadline. */
  #awaitSteadyState(): void {
    const { simulation } = this.cluster;
    if (this.cluster.pair?.wasForced === true) return;
    const begunMs = simulation.nowMs;
    let wanting = this.#unmetConditions();
    let stillSinceMs = simulation.nowMs;
    let starts = this.#engines.starts;
    for (;;) {
      if (!this.cluster.run(1_000, this.#hasViolation)) return;
      wanting = this.#unmetConditions();
      if (wanting.length > 0 || this.#engines.starts !== starts) stillSinceMs = simulation.nowMs;
      starts = this.#engines.starts;
      if (simulation.nowMs - stillSinceMs >= STABLE_MS) return this.#checkSteadyStack();
      if (simulation.nowMs - begunMs > this.#deadlineMs()) break;
    }
    if (wanting.length === 0) this.#findings.report("L1", "containers are started again and again");
    for (const { invariant, sentence } of wanting) this.#findings.report(invariant, sentence);
  }

  #checkSteadyStack(): void {
    if (this.cluster.running === undefined) return;
    this.#stackChecks?.rollbacks.checkSteadyState();
    this.#stackChecks?.leaving.checkSteadyState();
  }

  #unmetConditions(): ReturnType<typeof unmetConditions> {
    return unmetConditions(this.cluster, this.#findings);
  }

  #deadlineMs(): number {
    return RECOVERY_DEADLINE_MS + this.cluster.nodes.length * RECOVERY_PER_NODE_MS;
  }

  result(): RunResult {
    const { simulation, nodes } = this.cluster;
    return {
      seed: this.#seed,
      violation: this.#findings.result,
      uses: this.#findings.uses,
      hash: simulation.journal.hash,
      nodes: nodes.length,
      simulatedMs: simulation.nowMs,
      events: simulation.scheduler.count,
      faults: this.#faults.kinds.map((kind) => kind.name),
      matrix: this.#faults.matrix,
      leased: {
        handovers: this.#atMostOne.handovers,
        fences: this.#atMostOne.fences,
        frozen: this.#atMostOne.frozen,
      },
      lines: simulation.journal.lines,
    };
  }
}

/** The random parameters that a seed determines before the run starts. */
class RandomSetup {
  readonly cluster: Cluster;
  readonly faults: readonly Fault[];
  readonly areBadImagesMade: boolean;
  readonly actEveryMs: number;

  constructor(options: RunOptions) {
    const {
      seed,
      nodes,
      isTraced,
      faults,
      commands,
      hasStandby = false,
      hasSites = false,
      isAboutStacks = false,
    } = options;
    const first = new Cluster({ seed: `${seed}`, nodes: 0 }).simulation.chance.fork("draw");
    this.cluster = new Cluster({
      seed: `${seed}`,
      nodes:
        nodes ?? (hasStandby ? first.oneOf(2, 3, 3, 3, 4, 5) : 1 + first.below(hasSites || isAboutStacks ? 3 : 12)),
      edgeSites: hasSites ? ["shop", "shop", "lab", "shop"].slice(0, 2 + first.below(3)) : [],
      hasStandby,
      isTraced: isTraced ?? false,
      drift: first.oneOf(0, 0.0005, 0.002),
    });
    const part = hasSites ? first.oneOf(0, 0.05, 0.2) : first.oneOf(0.05, 0.2, 0.4, 0.7);
    this.areBadImagesMade = first.happens(0.5);
    this.actEveryMs = first.oneOf(
      3_000,
      8_000,
      ...(isAboutStacks ? [5_000] : commands === undefined ? [20_000, 60_000] : [15_000]),
    );
    const known = [...FAULTS, ...(hasStandby ? PAIR_FAULTS : []), ...(hasSites ? SITE_FAULTS : [])];
    this.faults =
      faults === undefined
        ? known.filter((kind) => first.happens(SITE_FAULTS.includes(kind) ? 0.7 : part))
        : known.filter((kind) => faults.includes(kind.name));
  }
}
