// Implements light sleep: the tasks of an idle service, or all tasks of an idle stack, are frozen (paused) instead of
// stopped, and thawed (resumed) when a connection arrives. A frozen task stays in load balancing: the kernel accepts the
// connection and keeps the request until the program runs again. So waking needs neither the coordinator, nor Docker,
// nor a change of the firewall rules. The coordinator is told afterwards.

import type { ServiceId } from "#core/base/ids.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { Routes } from "#core/model/network/routes.ts";
import type { NodeStatus } from "#core/model/records.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import { EngineError, type EngineEvent } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import type { ProbeRunner } from "../tasks/prober.ts";
import type { Freezer } from "./freezer.ts";
import { type SleepInput, sleepGroupsOf } from "./sleep-groups.ts";
import { Sleeper, type SleeperContext } from "./sleeper.ts";

/** Time between reports of a woken service. */
const REPEAT_REPORT_MS = 2_000;
/**
 * The delay before the coordinator hears of a change. Its work must not slow down the response to the first request,
 * which takes longer for a stack that comes back from swap.
 */
const REPORT_DELAY_MS = { task: 100, stack: 1_000 } as const;

export type LightSleepContext = Pick<SleepInput, "readyContainerOf"> & {
  readonly freezer: Freezer;
  readonly clock: Clock;
  readonly log: Log;
  readonly tasks: () => Iterable<TaskAssignment>;
  readonly runs: () => SleepInput["runs"];
  /** Runs `write` while the stacks' memory may go to swap. */
  readonly whileSwapOpen: (write: () => Promise<boolean>) => Promise<boolean>;
  readonly reportWoken: (services: readonly ServiceId[]) => void;
  /** Called when `facts` may have changed. */
  readonly onChange: () => void;
};

export class LightSleep {
  readonly #context: LightSleepContext;
  readonly #sleeperContext: SleeperContext;
  #asleep: ReadonlySet<ServiceId> = new Set();
  /**
   * The services that a connection has woken on this node, but that the coordinator's network configuration (the
   * routes) still lists as frozen. Their tasks are not frozen again.
   */
  #woken = new Set<ServiceId>();
  readonly #sleepers = new Map<string, Sleeper>();
  readonly #sleepersByTask = new Map<string, Sleeper>();
  /** One entry for each command that is running in a task. Such a task is not frozen. */
  readonly #commands = new Set<{ readonly taskId: string }>();
  /** The last health check of each task that may sleep. `endMs` is Infinity while it runs. */
  readonly #probes = new Map<string, { readonly result: Promise<unknown>; endMs: number; hasFailed: boolean }>();
  /** One stack at a time is written to swap, so that the disk stays quick for those that wake. */
  #swapping: Promise<unknown> = Promise.resolve();
  #wokenTimer: Timer | undefined;
  #factsTimer: Timer | undefined;
  #isStopped = false;

  constructor(context: LightSleepContext) {
    this.#context = context;
    this.#sleeperContext = {
      ...context,
      mustStayAwake: (members) =>
        this.#commands.values().some(({ taskId }) => members.some(({ task }) => task.taskId === taskId)) ||
        members.some(({ task }) => this.#probes.get(task.taskId)?.hasFailed),
      probesEnded: (members) => Promise.all(members.flatMap(({ task }) => this.#probes.get(task.taskId)?.result ?? [])),
      probedUntilMs: (taskId) => this.#probes.get(taskId)?.endMs ?? -Infinity,
      swapOut: (containers, signal) => {
        const write = (): Promise<boolean> => context.freezer.swapOut(containers, signal);
        const swapped = this.#swapping.then(() => signal.aborted || context.whileSwapOpen(write));
        this.#swapping = swapped.catch(() => undefined);
        return swapped;
      },
      onClient: (group) => group.kind === "task" && this.#onServiceWoken(group.serviceId),
      onFrozenChange: ({ kind }) => kind === "stack" && this.#reportFacts(),
    };
  }

  get facts(): Pick<NodeStatus, "sleepingStacks"> {
    const frozen = [...this.#sleepers.values()].filter(({ isFrozen, group }) => isFrozen && group.kind === "stack");
    return frozen.length === 0 ? {} : { sleepingStacks: frozen.map(({ group }) => group.name).toSorted() };
  }

  start(routes: Routes["sections"]): void {
    this.#context.freezer.thawLeftovers();
    this.setRoutes(routes);
  }

  /**
   * A Docker that has gone may be stopping its containers, without any event. One that is only slow wakes nothing, which
   * would make a busy host busier.
   */
  recordEngineFailure(error: unknown): void {
    if (!(error instanceof EngineError) || error.kind !== "unreachable") return;
    for (const sleeper of this.#sleepers.values()) sleeper.wake("the end of Docker");
  }

  /** Thaws all tasks, because nothing would wake them without the agent. */
  stop(): void {
    this.#isStopped = true;
    this.update();
    for (const timer of [this.#wokenTimer, this.#factsTimer]) timer?.cancel();
  }

  setRoutes(routes: Routes["sections"]): void {
    const sections = Object.values(routes).map(({ content }) => content);
    this.#asleep = new Set(
      sections.flatMap((one) => (one.kind === "service" && one.isFrozen === true ? one.serviceId : [])),
    );
    this.#woken = this.#woken.intersection(this.#asleep);
    this.update();
  }

  /**
   * Call this when tasks have changed. A frozen task that has changed or must stop is thawed at once, with all of its
   * stack, so that Docker can stop or change the container.
   */
  update(): void {
    const { runs, readyContainerOf } = this.#context;
    const tasks = [...this.#context.tasks()];
    const input = { tasks, runs: runs(), readyContainerOf, sleepingServices: this.#asleep.difference(this.#woken) };
    const groups = new Map((this.#isStopped ? [] : sleepGroupsOf(input)).map((one) => [one.key, one]));
    for (const [key, sleeper] of this.#sleepers) {
      if (groups.has(key)) continue;
      this.#sleepers.delete(key);
      for (const { task } of sleeper.group.members) this.#sleepersByTask.delete(task.taskId);
      sleeper.end("a change");
    }
    for (const [key, group] of groups) {
      if (this.#sleepers.has(key)) continue;
      const sleeper = new Sleeper(group, this.#sleeperContext);
      this.#sleepers.set(key, sleeper);
      for (const { task } of group.members) this.#sleepersByTask.set(task.taskId, sleeper);
    }
    for (const [taskId, { endMs }] of this.#probes)
      if (endMs < Infinity && !this.#sleepersByTask.has(taskId)) this.#probes.delete(taskId);
  }

  /** Somebody else stops a container, with `docker stop` for example. A frozen program would not get the signal. */
  recordEvent(event: EngineEvent): void {
    if (event.kind !== "container" || event.action !== "kill") return;
    for (const sleeper of this.#sleepers.values())
      if (sleeper.group.members.some(({ container }) => container.id === event.containerId)) sleeper.wake("a signal");
  }

  /** Keeps a task and its stack thawed while `work` runs. A service in light sleep stays asleep for the coordinator. */
  async whileThawed<Result>(taskId: string, work: () => Promise<Result>): Promise<Result> {
    const command = { taskId };
    this.#commands.add(command);
    this.#sleepersByTask.get(taskId)?.wake("a command");
    try {
      return await work();
    } finally {
      this.#commands.delete(command);
    }
  }

  /**
   * Returns a runner that skips the health checks of frozen tasks, which would fail or wake the task. It also excuses
   * failures while a stack comes back from swap.
   */
  guardProbes(runner: ProbeRunner): ProbeRunner {
    return {
      probe: async (target) => {
        const { taskId } = target;
        const sleeper = this.#sleepersByTask.get(taskId);
        if (sleeper?.skipsProbes === true) return { ok: true, output: "", isSkipped: true };
        const isWaking = sleeper?.isWaking === true;
        const hasFailed = this.#probes.get(taskId)?.hasFailed === true;
        const endProbe = sleeper?.beginProbe();
        const probe = { result: runner.probe(target), endMs: Infinity, hasFailed };
        this.#probes.set(taskId, probe);
        const result = await probe.result.finally(endProbe);
        [probe.endMs, probe.hasFailed] = [this.#context.clock.bootMs(), !result.ok];
        return isWaking && !result.ok ? { ...result, isSkipped: true } : result;
      },
    };
  }

  #onServiceWoken(serviceId: ServiceId): void {
    this.#woken.add(serviceId);
    this.#reportWoken(REPORT_DELAY_MS.task);
    this.update();
  }

  #reportWoken(delayMs: number): void {
    this.#wokenTimer?.cancel();
    this.#wokenTimer = this.#context.clock.after(delayMs, () => {
      if (this.#woken.size === 0) return;
      this.#context.reportWoken([...this.#woken]);
      this.#reportWoken(REPEAT_REPORT_MS);
    });
  }

  #reportFacts(): void {
    this.#factsTimer ??= this.#context.clock.after(REPORT_DELAY_MS.stack, () => {
      this.#factsTimer = undefined;
      this.#context.onChange();
    });
  }
}
