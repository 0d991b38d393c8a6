// Takes one group of containers to sleep and back. It watches for clients while the group is awake, and freezes it once
// that watch has been silent for long enough. The same watch then thaws it, so no connection falls between the two.

import { reasonOf } from "#core/base/errors.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { Freezer, WatchListener } from "./freezer.ts";
import type { Member, RunningContainer, SleepGroup } from "./sleep-groups.ts";
import { WorkMeter } from "./work-meter.ts";

/** The time between two looks at a group that is awake: a fifth of its idle time, within these limits. */
const CHECK_MS = { min: 2_000, max: 15_000 } as const;
const FAILURE_RETRY_MS = 60_000;
/** The watch may report the connection of a health check just after its result. */
const PROBE_ECHO_MS = 50;
/** For this long after a wake, a slow disk may keep a program from passing its health check in time. */
const SWAP_IN_MS = 15_000;

export type SleeperContext = {
  readonly freezer: Freezer;
  readonly clock: Clock;
  readonly log: Log;
  /** Whether a command runs in one of these tasks, or its last health check has failed and must be repeated. */
  readonly mustStayAwake: (members: readonly Member[]) => boolean;
  /** Resolves when the running health checks of these tasks have ended. */
  readonly probesEnded: (members: readonly Member[]) => Promise<unknown>;
  /** Returns when the task's last health check ended, or Infinity while one runs. */
  readonly probedUntilMs: (taskId: string) => number;
  readonly swapOut: Freezer["swapOut"];
  /** Called when a client has ended the watch. */
  readonly onClient: (group: SleepGroup) => void;
  readonly onFrozenChange: (group: SleepGroup) => void;
};

/** `dozing`: it is about to be frozen, and begins no health checks. */
type Watch = {
  phase: "watched" | "dozing" | "frozen";
  readonly sinceMs: number;
  readonly ending: AbortController;
  readonly meter?: WorkMeter;
};

export class Sleeper {
  readonly group: SleepGroup;
  readonly #context: SleeperContext;
  readonly #idleMs: number;
  readonly #containers: readonly RunningContainer[];
  readonly #insiders: readonly string[];
  /** A sidecar has the network of another member. */
  readonly #reachable: readonly Member[];
  #watch: Watch | undefined;
  #timer: Timer | undefined;
  #thawedAtMs = -Infinity;

  constructor(group: SleepGroup, context: SleeperContext) {
    this.group = group;
    this.#context = context;
    this.#idleMs = group.kind === "stack" ? group.idleMs : 0;
    this.#containers = group.members.map(({ container }) => container);
    this.#reachable = group.members.filter(({ task }) => task.container.networkMode === undefined);
    this.#insiders = group.kind === "stack" ? this.#reachable.map(({ container }) => container.address) : [];
    this.#checkLater();
  }

  get isFrozen(): boolean {
    return this.#watch?.phase === "frozen";
  }

  get skipsProbes(): boolean {
    return this.#watch !== undefined && this.#watch.phase !== "watched";
  }

  get isWaking(): boolean {
    return this.group.kind === "stack" && this.#context.clock.bootMs() - this.#thawedAtMs < SWAP_IN_MS;
  }

  /** What the tasks do until the result is called is a health check, and no work. */
  beginProbe(): (() => void) | undefined {
    return this.#watch?.meter?.standStill();
  }

  /** Thaws the group, and begins its idle time again. */
  wake(cause: string): void {
    this.end(cause);
    this.#checkLater();
  }

  /** Thaws the group for good. */
  end(cause: string): void {
    const [watch, { freezer, log, onFrozenChange }] = [this.#watch, this.#context];
    this.#watch = undefined;
    this.#timer?.cancel();
    if (watch?.phase === "frozen") for (const container of this.#containers) freezer.thaw(container);
    watch?.ending.abort();
    if (watch?.phase !== "frozen") return;
    this.#thawedAtMs = this.#context.clock.bootMs();
    log.info(`${this.group.kind} thawed`, { name: this.group.name, cause });
    onFrozenChange(this.group);
  }

  #checkLater(delayMs = Math.min(CHECK_MS.max, Math.max(CHECK_MS.min, this.#idleMs / 5))): void {
    this.#timer?.cancel();
    this.#timer = this.#context.clock.after(delayMs, () => {
      if (this.#watch === undefined && this.#isInUse()) return this.#checkLater();
      const isNew = this.#watch === undefined;
      const watch = (this.#watch ??= this.#newWatch());
      this.#check(watch, isNew).catch((error: unknown) => {
        if (watch !== this.#watch) return;
        const { kind, name } = this.group;
        this.#context.log.warn(`cannot freeze a ${kind}, so it keeps running`, { name, reason: reasonOf(error) });
        this.end("an error");
        this.#checkLater(FAILURE_RETRY_MS);
      });
    });
  }

  #newWatch(): Watch {
    const { clock, freezer } = this.#context;
    const readCounters = () => this.#containers.map((container) => freezer.readCounters(container));
    const meter = this.group.kind === "stack" && { meter: new WorkMeter(clock, readCounters, this.#idleMs) };
    return { phase: "watched", sinceMs: clock.bootMs(), ending: new AbortController(), ...meter };
  }

  /** Whatever wakes the group meanwhile ends `watch`, and plans the next check. */
  async #check(watch: Watch, isNew: boolean): Promise<void> {
    if (watch.phase === "frozen") return await this.#swapOut(watch);
    if (isNew) await this.#beginWatch(watch);
    if (watch !== this.#watch) return;
    if (!this.#isDue(watch)) return this.#checkLater();
    watch.phase = "dozing";
    await this.#context.probesEnded(this.group.members);
    if (watch !== this.#watch) return;
    // The watch misses a client that came just before it, or during a health check.
    if (this.#isInUse()) return this.wake("a client");
    watch.phase = "frozen";
    for (const container of this.#containers) this.#context.freezer.freeze(container);
    this.#context.log.info(`${this.group.kind} frozen`, { name: this.group.name });
    this.#context.onFrozenChange(this.group);
    if (this.group.kind === "stack") await this.#swapOut(watch);
  }

  async #beginWatch(watch: Watch): Promise<void> {
    const { signal } = watch.ending;
    for (const { task, container } of this.#reachable) {
      const listener: WatchListener = (event) => this.#onWatchEvent(watch, task.taskId, event);
      const stop = await this.#context.freezer.watchConnections(container, this.#insiders, listener);
      if (signal.aborted) return stop();
      signal.addEventListener("abort", stop);
    }
  }

  #onWatchEvent(watch: Watch, taskId: string, event: Parameters<WatchListener>[0]): void {
    const { clock, probedUntilMs, onClient } = this.#context;
    if (watch !== this.#watch) return;
    if (event === "ended") return this.wake("the end of its watch");
    // The connection of a health check comes from the node's address, like those of the ingress.
    if (watch.phase !== "frozen" && clock.bootMs() <= probedUntilMs(taskId) + PROBE_ECHO_MS) return;
    this.wake("a connection");
    onClient(this.group);
  }

  #isInUse(): boolean {
    const { freezer, mustStayAwake } = this.#context;
    const hasClients = ({ container }: Member): boolean => freezer.hasClients(container, this.#insiders);
    return mustStayAwake(this.group.members) || this.#reachable.some(hasClients);
  }

  /** The coordinator has found a service in light sleep idle already, so it has no meter. */
  #isDue({ sinceMs, meter }: Watch): boolean {
    return meter === undefined || (meter.isNearlyIdle() && this.#context.clock.bootMs() - sinceMs >= this.#idleMs);
  }

  async #swapOut(watch: Watch): Promise<void> {
    const isDone = await this.#context.swapOut(this.#containers, watch.ending.signal).catch((error: unknown) => {
      const fields = { name: this.group.name, reason: reasonOf(error) };
      if (watch === this.#watch) this.#context.log.warn("cannot move a frozen stack's memory to swap", fields);
      return true;
    });
    if (!isDone && watch === this.#watch) this.#checkLater(CHECK_MS.max);
  }
}
