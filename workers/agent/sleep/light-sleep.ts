// Implements light sleep: instead of being stopped, the tasks of an idle service are frozen (paused in memory), and a
// task is thawed (resumed) when a connection arrives. A frozen task stays in load balancing: the kernel accepts the
// connection and keeps the request until the program runs again. So waking needs neither the coordinator, nor Docker,
// nor a change of the firewall rules. The coordinator is told afterwards.

import { reasonOf } from "#core/base/errors.ts";
import type { ServiceId } from "#core/base/ids.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { Routes } from "#core/model/network/routes.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { ProbeRunner } from "../tasks/prober.ts";

/** Time between attempts to freeze a task that is in use, and between reports of a woken service. */
const RETRY_MS = 2_000;
/**
 * The delay before a woken service is reported to the coordinator. The coordinator then starts other tasks and changes
 * the network configuration, and that work must not slow down the response to the first request.
 */
const REPORT_DELAY_MS = 100;
const FAILURE_RETRY_MS = 60_000;

export type RunningContainer = { readonly id: string; readonly pid: number; readonly address: string };

/** The host operations that freeze and thaw a container. */
export interface Freezer {
  /** Whether a client is connected to a port of the container. */
  hasClients(container: RunningContainer): boolean;
  /**
   * Calls `onConnection` when a connection arrives, or if the watch fails. Resolves with a function that ends the
   * watch.
   */
  watchConnections(container: RunningContainer, onConnection: () => void): Promise<() => void>;
  freeze(container: RunningContainer): void;
  /** Does nothing if the container is gone, or was not frozen. */
  thaw(container: RunningContainer): void;
  /** Thaws the containers that an earlier agent process has left frozen. */
  thawLeftovers(): void;
}

export type LightSleepContext = {
  readonly freezer: Freezer;
  readonly clock: Clock;
  readonly log: Log;
  readonly tasks: () => Iterable<TaskAssignment>;
  /** Returns the container of a task that runs and is healthy. */
  readonly readyContainerOf: (task: TaskAssignment) => RunningContainer | undefined;
  readonly reportWoken: (services: readonly ServiceId[]) => void;
};

type Candidate = { readonly task: TaskAssignment; readonly container: RunningContainer };
/** A task that is frozen, or about to be. */
type Sleeper = Candidate & { stopWatching?: () => void };

export class LightSleep {
  readonly #context: LightSleepContext;
  #asleep: ReadonlySet<ServiceId> = new Set();
  /**
   * The services that a connection has woken on this node, but that the coordinator's network configuration (the
   * routes) still lists as frozen. Their tasks are not frozen again.
   */
  #woken = new Set<ServiceId>();
  readonly #sleepers = new Map<string, Sleeper>();
  /** One entry for each command or health check that is running in a task. Such a task is not frozen. */
  readonly #activeCommands = new Set<{ readonly taskId: string }>();
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(context: LightSleepContext) {
    this.#context = context;
  }

  start(routes: Routes["sections"]): void {
    this.#context.freezer.thawLeftovers();
    this.setRoutes(routes);
  }

  /** Thaws all tasks, because nothing would wake them without the agent. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    for (const sleeper of this.#sleepers.values()) this.#thaw(sleeper);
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
   * Call this when tasks have changed. A frozen task that has changed or must stop is thawed at once, so that Docker
   * can stop or change the container.
   */
  update(): void {
    const candidates = this.#candidates();
    for (const sleeper of this.#sleepers.values())
      if (!candidates.some((candidate) => isSameTask(candidate, sleeper))) this.#thaw(sleeper);
    const hasWork = this.#woken.size > 0 || candidates.some(({ task }) => !this.#sleepers.has(task.taskId));
    if (hasWork && this.#timer === undefined) this.#runIn(RETRY_MS);
  }

  /** Keeps a task thawed while `work` runs. Its service stays asleep. */
  async whileThawed<Result>(taskId: string, work: () => Promise<Result>): Promise<Result> {
    const [command, sleeper] = [{ taskId }, this.#sleepers.get(taskId)];
    if (sleeper !== undefined) this.#thaw(sleeper);
    this.#activeCommands.add(command);
    try {
      return await work();
    } finally {
      this.#activeCommands.delete(command);
      if (sleeper !== undefined) this.update();
    }
  }

  /** Returns a runner that skips the health checks of frozen tasks. Such checks would fail, or wake the task. */
  guardProbes(runner: ProbeRunner): ProbeRunner {
    return {
      probe: async (target) => {
        if (this.#sleepers.has(target.taskId)) return { ok: true, output: "", isSkipped: true };
        return await this.whileThawed(target.taskId, () => runner.probe(target));
      },
    };
  }

  #candidates(): readonly Candidate[] {
    if (this.#asleep.size === 0 || this.#isStopped) return [];
    return [...this.#context.tasks()].flatMap((task) => {
      const sleeps = task.desired === "running" && this.#asleep.has(task.serviceId) && !this.#woken.has(task.serviceId);
      const container = sleeps ? this.#context.readyContainerOf(task) : undefined;
      return container === undefined ? [] : [{ task, container }];
    });
  }

  #runIn(delayMs: number): void {
    this.#timer?.cancel();
    if (this.#isStopped) return;
    this.#timer = this.#context.clock.after(delayMs, () => {
      this.#timer = undefined;
      if (this.#woken.size > 0) this.#context.reportWoken([...this.#woken]);
      for (const candidate of this.#candidates()) void this.#tryToFreeze({ ...candidate });
      this.update();
    });
  }

  async #tryToFreeze(sleeper: Sleeper): Promise<void> {
    const { freezer, log } = this.#context;
    const { task, container } = sleeper;
    if (this.#sleepers.has(task.taskId) || [...this.#activeCommands].some(({ taskId }) => taskId === task.taskId))
      return;
    try {
      if (freezer.hasClients(container)) return;
      this.#sleepers.set(task.taskId, sleeper);
      sleeper.stopWatching = await freezer.watchConnections(container, () => this.#wake(sleeper));
      // Check for clients again. The watch sees only new connections, so a client that connected just before the watch
      // began would never wake the task.
      if (this.#sleepers.get(task.taskId) !== sleeper || freezer.hasClients(container)) {
        this.#thaw(sleeper);
        return this.update();
      }
      freezer.freeze(container);
      log.info("task frozen", { service: task.serviceName, task: task.taskId });
    } catch (error) {
      log.warn("cannot freeze a task, so it keeps running", { service: task.serviceName, reason: reasonOf(error) });
      this.#thaw(sleeper);
      this.#runIn(this.#woken.size > 0 ? RETRY_MS : FAILURE_RETRY_MS);
    }
  }

  #wake(sleeper: Sleeper): void {
    if (this.#sleepers.get(sleeper.task.taskId) !== sleeper) return;
    this.#thaw(sleeper);
    const { serviceId, serviceName, taskId } = sleeper.task;
    this.#context.log.info("task thawed for a connection", { service: serviceName, task: taskId });
    this.#woken.add(serviceId);
    this.#runIn(REPORT_DELAY_MS);
  }

  #thaw(sleeper: Sleeper): void {
    if (this.#sleepers.get(sleeper.task.taskId) === sleeper) {
      this.#sleepers.delete(sleeper.task.taskId);
      this.#context.freezer.thaw(sleeper.container);
    }
    sleeper.stopWatching?.();
    delete sleeper.stopWatching;
  }
}

/**
 * A task with a new spec version counts as different, because Docker may have to change its container's resource
 * limits.
 */
function isSameTask(a: Candidate, b: Candidate): boolean {
  return (
    a.container.id === b.container.id &&
    a.container.pid === b.container.pid &&
    a.task.specVersion === b.task.specVersion
  );
}
