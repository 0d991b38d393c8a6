// Checks invariant S16 for jobs: each scheduled run starts at most once, and none is skipped silently. Every run has a
// valid cause, a suspended job starts no runs automatically, and the concurrency policy holds. A run succeeds only if
// its containers really succeeded.

import type { Change, Service, ServiceVersion, Task } from "#core/model/records.ts";
import type { JobRun, JobSpec, JobState, RunCause } from "#core/model/services/job.ts";
import { type State, versionKey } from "#core/model/world.ts";
import type { Commit } from "#ports/store.ts";
import { nextRunTime } from "../fakes/calendar.ts";
import type { SimContainer } from "../fakes/machine-engine.ts";
import type { Cluster } from "../world/cluster.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver } from "../world/simulation.ts";
import type { ViolationRecorder } from "./violation.ts";

/** The limit for counting missed scheduled times between two runs. */
const MAX_COUNTED = 5_000;
/** With a normal disk, the coordinator commits a run within this time after its scheduled time. */
const LATE_MS = 3_000;

/** The checker's own bookkeeping for one job. */
type JobHistory = {
  /** The last scheduled time that got a run or a skip, and its schedule. */
  answered: { readonly scheduleKey: string; readonly lastMs: number } | undefined;
  /** The number of the newest successful run, taken from the run records. */
  succeeded: number;
  /** For each job that this one follows, the last successful run that has already triggered it. */
  readonly used: Map<string, number>;
  requested: number;
};

export class JobChecks extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #cluster: Cluster;
  readonly #services = new Map<string, Service>();
  readonly #versions = new Map<string, ServiceVersion>();
  readonly #runs = new Map<string, JobRun>();
  readonly #jobs = new Map<string, JobState>();
  readonly #tasks = new Map<string, Task>();
  readonly #known = new Map<string, JobHistory>();
  /** Tasks with a container that really exited with code 0. */
  readonly #done = new Set<string>();

  constructor(findings: ViolationRecorder, cluster: Cluster) {
    super();
    this.#findings = findings;
    this.#cluster = cluster;
  }

  override containerExited(_host: Host, container: SimContainer): void {
    if (container.exitCode === 0) this.#done.add(container.labels["davit.task"] ?? "");
  }

  override commitCounted({ machine }: RunningCoordinator, commit: Commit): void {
    if (!this.#cluster.members.includes(machine)) return;
    for (const change of commit.changes) {
      if (change.op === "put" && change.kind === "run") this.#checkRun(change.record);
      if (change.op === "put" && change.kind === "job") this.#checkNextRunTime(change.record);
      this.#apply(change);
    }
    for (const change of commit.changes)
      if (change.op === "put" && change.kind === "run") this.#checkOverlap(change.record);
  }

  #apply(change: Change): void {
    if (change.op === "delete") {
      if (change.kind === "service") {
        this.#services.delete(change.id);
        this.#known.delete(change.id);
      } else if (change.kind === "run") this.#runs.delete(change.id);
      else if (change.kind === "job") this.#jobs.delete(change.id);
      else if (change.kind === "task") this.#tasks.delete(change.id);
      else if (change.kind === "serviceVersion") this.#versions.delete(change.id);
    } else if (change.kind === "service") this.#services.set(change.record.id, change.record);
    else if (change.kind === "serviceVersion") this.#versions.set(change.record.id, change.record);
    else if (change.kind === "run") this.#runs.set(change.record.id, change.record);
    else if (change.kind === "job") this.#jobs.set(change.record.id, change.record);
    else if (change.kind === "task" && change.record.run !== undefined)
      this.#tasks.set(change.record.id, change.record);
  }

  #historyOf(id: string): JobHistory {
    const known = this.#known.get(id) ?? { answered: undefined, succeeded: 0, used: new Map(), requested: 0 };
    this.#known.set(id, known);
    return known;
  }

  #specOf(service: Service): JobSpec | undefined {
    return this.#versions.get(versionKey(service.id, service.version))?.spec.job;
  }

  #checkRun(run: JobRun): void {
    const before = this.#runs.get(run.id);
    const service = this.#services.get(run.serviceId);
    if (service === undefined) return;
    if (before === undefined) this.#checkNewRun(service, run);
    else
      this.#findings.check(
        "S6 finished run",
        before.state === "running" || before.state === run.state,
        () => `run ${run.number} of ${service.name} was ${before.state} and is ${run.state}`,
      );
    if (run.state === "succeeded" && before?.state !== "succeeded") this.#checkSuccess(service, run);
  }

  #checkNewRun(service: Service, run: JobRun): void {
    const spec = this.#specOf(service);
    const name = `run ${run.number} of ${service.name}`;
    const isByItself = run.cause === "scheduled" || run.cause === "after";
    this.#findings.check(
      "S16 suspended job",
      !isByItself || service.job?.suspended !== true,
      () => `${name} begins, and it is suspended`,
    );
    const kept = [...this.#runs.values()].filter((one) => one.serviceId === service.id);
    this.#findings.check(
      "S16 order of runs",
      kept.every((one) => one.number < run.number),
      () => `${name} comes after a later one`,
    );
    if (spec === undefined) return;
    this.#checkByCause[run.cause](service, spec, run, name);
    if (run.state === "skipped") this.#checkSkip(service, spec, run, name);
  }

  readonly #checkByCause: Readonly<
    Record<RunCause, (service: Service, spec: JobSpec, run: JobRun, name: string) => void>
  > = {
    deployed: () => {},
    requested: (service, _spec, _run, name) => {
      const known = this.#historyOf(service.id);
      known.requested += 1;
      const asked = service.job?.requestedRunCount ?? 0;
      this.#findings.check(
        "S16 requested run",
        known.requested <= asked,
        () => `${name} was asked for ${asked} times in all`,
      );
    },
    after: (service, spec, _run, name) => this.#checkAfter(service, spec, name),
    scheduled: (service, spec, run, name) => this.#checkScheduledRun(service, spec, run, name),
  };

  #checkAfter(service: Service, spec: JobSpec, name: string): void {
    const known = this.#historyOf(service.id);
    for (const other of spec.after) {
      const before = [...this.#services.values()].find((one) => one.name === other);
      if (before === undefined) continue;
      const { succeeded } = this.#historyOf(before.id);
      const used = known.used.get(before.id) ?? 0;
      this.#findings.check(
        "S16 run after another job",
        succeeded > used,
        () => `${name} follows ${other}, which has not succeeded since`,
      );
      known.used.set(before.id, succeeded);
    }
  }

  #checkScheduledRun(service: Service, spec: JobSpec, run: JobRun, name: string): void {
    const { schedule } = spec;
    const { scheduledAtMs } = run;
    if (schedule === undefined || scheduledAtMs === undefined)
      return this.#findings.report("S16", `${name} is scheduled, and there is no schedule`);
    this.#findings.check(
      "S16 time of the schedule",
      nextRunTime(schedule, scheduledAtMs - 1) === scheduledAtMs,
      () => `${name} is for no tick of ${schedule.cron}`,
    );
    const scheduleKey = `${schedule.cron} ${schedule.timezone}`;
    const known = this.#historyOf(service.id);
    const job = this.#jobs.get(service.id);
    const { answered } = known;
    if (answered !== undefined)
      this.#findings.check(
        "S16 one run for each time",
        scheduledAtMs > answered.lastMs,
        () => `${name} is for a tick that was answered before`,
      );
    // The next scheduled time was saved. The run must report all scheduled times between that one and its own as
    // missed.
    const dueMs = job?.scheduleKey === scheduleKey ? job.nextScheduledAtMs : undefined;
    if (dueMs !== undefined) {
      let passed = 0;
      for (
        let atMs = dueMs;
        atMs < scheduledAtMs && passed < MAX_COUNTED;
        atMs = nextRunTime(schedule, atMs) ?? scheduledAtMs
      )
        passed += 1;
      this.#findings.check(
        "S16 count of missed times",
        passed === (run.missedRunCount ?? 0) || passed === MAX_COUNTED,
        () => `${name} stands for ${run.missedRunCount ?? 0} missed ticks, and ${passed} were missed`,
      );
    }
    known.answered = { scheduleKey, lastMs: scheduledAtMs };
  }

  /** When a job's next scheduled time advances, it must not skip a time that has no run. */
  #checkNextRunTime(job: JobState): void {
    const service = this.#services.get(job.id);
    const before = this.#jobs.get(job.id);
    const schedule = service === undefined ? undefined : this.#specOf(service)?.schedule;
    if (service === undefined || before === undefined || schedule === undefined) return;
    if (before.scheduleKey !== job.scheduleKey || before.nextScheduledAtMs === job.nextScheduledAtMs) return;
    if (before.nextScheduledAtMs === undefined) return;
    const answeredMs = this.#known.get(job.id)?.answered?.lastMs ?? 0;
    this.#findings.check(
      "S16 no time passed over",
      answeredMs >= before.nextScheduledAtMs,
      () => `${service.name} passes over the tick of ${before.nextScheduledAtMs}, which nothing answered`,
    );
    const nowMs = this.#cluster.machine.clock.nowMs();
    const wanted = nextRunTime(schedule, Math.max(answeredMs, before.nextScheduledAtMs));
    this.#findings.check(
      "S16 next time",
      job.nextScheduledAtMs === wanted || (wanted !== undefined && wanted <= nowMs),
      () => `${service.name} moves on to ${job.nextScheduledAtMs}, and ${wanted} is the tick after the last`,
    );
  }

  #checkSkip(service: Service, spec: JobSpec, run: JobRun, name: string): void {
    const isLate = run.scheduledAtMs !== undefined && run.createdAtMs - run.scheduledAtMs > spec.startingDeadlineMs;
    const isBusy = [...this.#runs.values()].some((one) => one.serviceId === service.id && one.state === "running");
    this.#findings.check(
      "S16 skipped run",
      isLate || (isBusy && spec.overlap === "forbid"),
      () => `${name} is skipped in time and without another in its way: ${run.message}`,
    );
  }

  #checkOverlap(run: JobRun): void {
    const service = this.#services.get(run.serviceId);
    const spec = service === undefined ? undefined : this.#specOf(service);
    if (service === undefined || spec === undefined || run.state !== "running" || spec.overlap === "allow") return;
    const active = [...this.#runs.values()]
      .filter((one) => one.serviceId === run.serviceId && one.state === "running")
      .filter((one) => !this.#findings.exempts("S16 run left on other edge nodes", this.#isLeftElsewhere(one, run)));
    const isNewest = active.every((one) => one.number <= run.number);
    this.#findings.check(
      "S16 overlapping runs",
      !isNewest || active.length <= 1,
      () => `runs ${active.map((one) => one.number).join(" and ")} of ${service.name} are under way at once`,
    );
  }

  /** Whether an older run of a global job has work left only on edge nodes that the newer run leaves out. */
  #isLeftElsewhere(older: JobRun, newer: JobRun): boolean {
    if (older.number >= newer.number || older.nodeIds === undefined) return false;
    const done = [...this.#tasks.values()].filter(
      ({ id, serviceId, run }) => serviceId === older.serviceId && run === older.number && this.#done.has(id),
    );
    const isOnEdge = (id: string): boolean => this.#cluster.state.node.get(id)?.edge !== undefined;
    const leftOut = older.nodeIds.filter((id) => newer.nodeIds?.includes(id) !== true);
    const isDoneElsewhere = older.nodeIds.every(
      (id) => leftOut.includes(id) || done.some(({ nodeId }) => nodeId === id),
    );
    return leftOut.some(isOnEdge) && isDoneElsewhere;
  }

  #checkSuccess(service: Service, run: JobRun): void {
    const known = this.#historyOf(service.id);
    known.succeeded = Math.max(known.succeeded, run.number);
    const mode = this.#versions.get(versionKey(service.id, run.specVersion))?.spec.mode;
    const tasks = [...this.#tasks.values()].filter((task) => task.serviceId === service.id && task.run === run.number);
    const done = new Set(tasks.filter((task) => this.#done.has(task.id)).map((task) => task.boundNodeId ?? task.slot));
    const wanted = mode?.kind === "replicated-job" ? mode.completions : undefined;
    if (wanted !== undefined)
      this.#findings.check(
        "S16 completions",
        done.size >= wanted,
        () => `run ${run.number} of ${service.name} has succeeded with ${done.size} of ${wanted} completions`,
      );
  }
}

/**
 * Returns a message for each job that a healthy coordinator should have started by now, keyed by job and number of
 * runs.
 */
export function overdueJobs({ state, running }: Cluster): ReadonlyMap<string, string> {
  const overdue = new Map<string, string>();
  if (running === undefined) return overdue;
  const nowMs = running.clock.nowMs();
  for (const service of state.service.values()) {
    const spec = state.serviceVersion.get(versionKey(service.id, service.version))?.spec.job;
    const job = state.job.get(service.id);
    if (spec === undefined || service.job?.suspended === true) continue;
    const key = `${service.id}/${job?.lastRunNumber ?? 0}`;
    if (spec.schedule !== undefined) {
      const dueMs = job?.nextScheduledAtMs;
      if (dueMs === undefined || dueMs < nowMs - LATE_MS)
        overdue.set(
          key,
          `${service.name} should have run ${dueMs === undefined ? "by its schedule" : `${nowMs - dueMs} ms ago`}`,
        );
    } else if (isTriggeredByAfter(state, service, spec, job))
      overdue.set(key, `${service.name} should follow ${spec.after.join(" and ")}`);
  }
  return overdue;
}

/**
 * Whether all jobs that this one follows have a new successful run. Reads the run records instead of the planner's
 * summary.
 */
function isTriggeredByAfter(state: State, service: Service, spec: JobSpec, job: JobState | undefined): boolean {
  if (spec.after.length === 0 || job === undefined) return false;
  const runs = [...state.run.values()];
  if (runs.some((run) => run.serviceId === service.id && run.state === "running")) return false;
  const before = spec.after.flatMap((name) => [...state.service.values()].find((one) => one.name === name) ?? []);
  if (before.length === 0) return false;
  return before.every(({ id }) =>
    runs.some((run) => run.serviceId === id && run.state === "succeeded" && run.number > (job.triggeringRuns[id] ?? 0)),
  );
}
