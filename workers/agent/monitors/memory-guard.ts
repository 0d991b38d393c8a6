// Ends the task that has grown most when the host's memory is about to run out (memory-growth.ts). It kills the
// processes itself, because Docker is slow on such a host.

import { deepEqual } from "#core/base/canonical.ts";
import { reasonOf } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import type { MemoryGrowth } from "#core/model/nodes/growth.ts";
import { isDatabaseServer } from "#core/model/volumes/database-files.ts";
import { Loop } from "#ports/loop.ts";
import type { ContainerMemory, HostMemory, MemoryReader } from "../host/task-memory.ts";
import { checkIntervalMs } from "./check-interval.ts";
import { type GuardContext, mayUseSwap, roundedBytes, type TaskContainer } from "./guard-context.ts";
import {
  type Baseline,
  growthOver,
  isScarce,
  type MemoryLevel,
  memoryLevel,
  memoryStepBytes,
  memoryRoomBytes,
  type MemoryUser,
  mostGrownUser,
  START_MS,
  withDavitSwap,
  withUse,
} from "./memory-growth.ts";

const SAMPLE_MS = 30_000;
/** While memory is short and nothing can be done, the tasks are read at most this often. */
const SHORT_SAMPLE_MS = 2_000;
/** After a clear drop, the memory is read more often for this long. */
const SHRINKING_MS = 5_000;
/** A stall is measured over at least this time, which is well below a node's lease. */
const STALL_MS = 1_500;
/** A killed task's memory returns within this time. Until it has, no other task is ended. */
const RELEASE_MS = 10_000;
/** A task that wakes waits for the disk, which the kernel counts as a stall. It has its pages back within this time. */
const WAKE_MS = 15_000;
const RETRY_MS = 10_000;
/** The key of the baseline for all programs outside davit's tasks. */
const OUTSIDE = "";
/** With this score, the kernel never kills a process. */
const EXEMPT_OOM_SCORE = -1_000;
/** The kernel takes such a process for smaller than it is, by half of the host's memory. */
const DATABASE_OOM_SCORE = -500;

type Sample = TaskContainer &
  ContainerMemory & { readonly key: string; readonly bytes: number; readonly ageMs: number };

export class MemoryGuard {
  readonly #context: GuardContext;
  readonly #reader: MemoryReader;
  readonly #loop: Loop;
  readonly #startBootMs: number;
  #baselines: ReadonlyMap<string, Baseline> = new Map();
  #availableBytes = 0;
  #shrankBootMs = -Infinity;
  #frozenIds: ReadonlySet<string> = new Set();
  #wokeBootMs = -Infinity;
  #databaseKeys: ReadonlySet<string> = new Set();
  #sampled: { readonly atMs: number; readonly availableBytes: number; readonly level: MemoryLevel } | undefined;
  #stall: { readonly atMs: number; readonly stalledMs: number; readonly fraction: number } | undefined;
  #killed: { readonly key: string; readonly atMs: number } | undefined;
  /** Set while memory is short. */
  growth: MemoryGrowth | undefined;

  constructor(context: GuardContext, reader: MemoryReader) {
    this.#context = context;
    this.#reader = reader;
    this.#startBootMs = context.clock.bootMs();
    this.#loop = new Loop({
      clock: context.clock,
      run: () => Promise.resolve(this.#check()),
      onError: (error) => context.log.warn("cannot find out what takes the memory", { reason: reasonOf(error) }),
      retryMs: RETRY_MS,
    });
  }

  start(): void {
    this.#loop.wake();
  }

  stop(): void {
    this.#loop.stop();
  }

  /** Returns how much memory the stacks that sleep could still give up. */
  readSwappableBytes(): number {
    const { own, davit } = this.#reader.readHost().freeSwapBytes;
    return own + davit === 0 ? 0 : Math.min(own + davit, this.#residentStackBytes());
  }

  #residentStackBytes(): number {
    return this.#context
      .containers()
      .filter(({ task }) => mayUseSwap(task))
      .reduce((sum, { container }) => sum + (this.#reader.readContainer(container)?.residentBytes ?? 0), 0);
  }

  /** The tasks are read only if that can change the result. */
  #readMemory(): HostMemory {
    const memory = this.#reader.readHost();
    if (!isScarce(memory) || memory.freeSwapBytes.davit === 0) return memory;
    return withDavitSwap(memory, this.#residentStackBytes());
  }

  #check(): number {
    const nowMs = this.#context.clock.bootMs();
    const memory = this.#readMemory();
    const level = memoryLevel(memory, isScarce(memory) ? this.#stalledFraction(nowMs) : 0);
    if (this.#isSampleDue(memory, level, nowMs)) {
      this.#sampled = { atMs: nowMs, availableBytes: memory.availableBytes, level };
      const samples = this.#sample(memory, nowMs);
      if (isScarce(memory)) this.#relieve(samples, memory, level);
    }
    if (!isScarce(memory)) {
      this.#stall = undefined;
      this.#publish(undefined);
    }
    if (this.#availableBytes - memory.availableBytes >= memoryStepBytes(memory)) this.#shrankBootMs = nowMs;
    this.#availableBytes = memory.availableBytes;
    return checkIntervalMs(memoryRoomBytes(memory), nowMs - this.#shrankBootMs < SHRINKING_MS);
  }

  #isSampleDue(memory: HostMemory, level: MemoryLevel, nowMs: number): boolean {
    const last = this.#sampled;
    if (last?.level !== level || nowMs - last.atMs >= (level === "roomy" ? SAMPLE_MS : SHORT_SAMPLE_MS)) return true;
    return isScarce(memory) && Math.abs(last.availableBytes - memory.availableBytes) >= memoryStepBytes(memory);
  }

  #relieve(samples: readonly Sample[], memory: HostMemory, level: MemoryLevel): void {
    const nowMs = this.#context.clock.bootMs();
    if (samples.some(({ key }) => key === this.#killed?.key && nowMs - this.#killed.atMs < RELEASE_MS)) return;
    const grown = this.#findMostGrown(samples, memory);
    const mayEnd = level === "critical" || (level === "short" && grown?.user.isDatabase === false);
    if (grown !== undefined && mayEnd) this.#end(grown.user, grown.growthBytes, nowMs);
    else this.#publish(grown && { service: grown.user.task.serviceName, bytes: roundedBytes(grown.user.bytes) });
  }

  #noteWakes(nowMs: number): void {
    const frozenIds = new Set(
      this.#context
        .containers()
        .filter(({ task, container }) => task.stackIdleMs !== undefined && this.#reader.isFrozen(container))
        .map(({ container }) => container.id),
    );
    if (!this.#frozenIds.isSubsetOf(frozenIds)) this.#wokeBootMs = nowMs;
    this.#frozenIds = frozenIds;
  }

  #stalledFraction(atMs: number): number {
    this.#noteWakes(atMs);
    if (atMs - this.#wokeBootMs < WAKE_MS) this.#stall = undefined;
    const stalledMs = this.#reader.readStalledMs();
    const last = this.#stall ?? { atMs, stalledMs, fraction: 0 };
    const elapsedMs = atMs - last.atMs;
    this.#stall = elapsedMs < STALL_MS ? last : { atMs, stalledMs, fraction: (stalledMs - last.stalledMs) / elapsedMs };
    return this.#stall.fraction;
  }

  /** Reads all running containers, and updates their baselines. */
  #sample(memory: HostMemory, nowMs: number): readonly Sample[] {
    this.#noteWakes(nowMs);
    const wallMs = this.#context.clock.nowMs();
    const samples = this.#context.containers().flatMap(({ task, container }) => {
      const { id, startedAtMs = wallMs } = container;
      const use = this.#reader.readContainer(container) ?? { residentBytes: 0, swappedBytes: 0 };
      const bytes = use.residentBytes + use.swappedBytes;
      // A clock that was set back must not make an old task young.
      return bytes > 0
        ? { task, container, ...use, bytes, key: `${id} ${startedAtMs}`, ageMs: Math.abs(wallMs - startedAtMs) }
        : [];
    });
    const outside = { key: OUTSIDE, bytes: outsideBytes(memory, samples), ageMs: nowMs - this.#startBootMs };
    this.#baselines = new Map(
      [...samples, outside]
        .filter(({ key, ageMs }) => ageMs >= START_MS || isScarce(memory) || this.#baselines.has(key))
        .map(({ key, bytes }) => [key, withUse(this.#baselines.get(key), bytes, nowMs)]),
    );
    this.#databaseKeys = new Set(
      samples.filter((one) => this.#databaseKeys.has(one.key) || this.#spareIfDatabase(one)).map(({ key }) => key),
    );
    return samples;
  }

  /** A leak can be quicker than this guard. The kernel must then not choose the database either. */
  #spareIfDatabase({ task, container }: Sample): boolean {
    if (!this.#reader.programsOf(container).some(isDatabaseServer)) return false;
    // A confined stack needs a grant for such a score, and could give any program a database's name.
    if (task.container.runtime.oomScoreAdj === undefined && task.isConfined !== true)
      this.#reader.setOomScore(container, DATABASE_OOM_SCORE);
    return true;
  }

  #findMostGrown(
    samples: readonly Sample[],
    memory: HostMemory,
  ): { readonly user: Sample & MemoryUser; readonly growthBytes: number } | undefined {
    const users = samples.flatMap((sample) => {
      const { task, container, key } = sample;
      const { oomScoreAdj = 0, oomKillDisable } = task.container.runtime;
      if (oomKillDisable === true || oomScoreAdj === EXEMPT_OOM_SCORE || container.state !== "running") return [];
      // What sleeps has not taken the memory, and with cgroup v1 it would not die before its wake.
      if (this.#frozenIds.has(container.id)) return [];
      const isDatabase = oomScoreAdj < 0 || this.#databaseKeys.has(key);
      const reservedBytes = task.resources.reservations.memoryBytes;
      const freedBytes = task.stackIdleMs === undefined ? sample.bytes : sample.residentBytes;
      return { ...sample, baseline: this.#baselines.get(key), reservedBytes, freedBytes, isDatabase };
    });
    const outsideGrowth = growthOver(this.#baselines.get(OUTSIDE), outsideBytes(memory, samples));
    return mostGrownUser(users, memory.totalBytes, outsideGrowth);
  }

  #end({ task, container, key, bytes }: Sample, growthBytes: number, atMs: number): void {
    this.#killed = { key, atMs };
    this.#stall = undefined;
    const reason = `davit ended it, because the host was about to run out of memory, and it had grown most: by ${formatBytes(growthBytes)} to ${formatBytes(bytes)}`;
    this.#context.failAttempt(task.taskId, "memory", reason);
    this.#reader.kill(container);
  }

  #publish(growth: MemoryGrowth | undefined): void {
    if (deepEqual(growth, this.growth)) return;
    this.growth = growth;
    this.#context.onChange();
  }
}

function outsideBytes({ usedBytes }: HostMemory, samples: readonly Sample[]): number {
  return samples.reduce((rest, { bytes }) => rest - bytes, usedBytes);
}
