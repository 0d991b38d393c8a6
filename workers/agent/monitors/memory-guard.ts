// Ends the task that has grown most when the host's memory is about to run out (memory-growth.ts). It kills the
// processes itself, because Docker is slow on such a host. It changes no setting of any container.

import { deepEqual } from "#core/base/canonical.ts";
import { reasonOf } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import type { MemoryGrowth } from "#core/model/nodes/growth.ts";
import { isDatabaseServer } from "#core/model/volumes/database-files.ts";
import { Loop } from "#ports/loop.ts";
import type { HostMemory, MemoryReader } from "../host/task-memory.ts";
import { checkIntervalMs } from "./check-interval.ts";
import { type GuardContext, roundedBytes, type TaskContainer } from "./guard-context.ts";
import {
  type Baseline,
  growthOver,
  memoryLevel,
  memoryRoomBytes,
  type MemoryUser,
  mostGrownUser,
  START_MS,
  withUse,
} from "./memory-growth.ts";

const SAMPLE_MS = 30_000;
/** While memory is short and nothing can be done, the tasks are read at most this often. */
const SHORT_SAMPLE_MS = 250;
/** A stall is measured over at least this time. */
const STALL_MS = 500;
/** A killed task's memory returns within this time. Until it has, no other task is ended. */
const RELEASE_MS = 10_000;
const RETRY_MS = 10_000;
/** The key of the baseline for all programs outside davit's tasks. */
const OUTSIDE = "";
/** With this score, the kernel never kills a process. */
const EXEMPT_OOM_SCORE = -1_000;

type Sample = TaskContainer & { readonly key: string; readonly bytes: number; readonly ageMs: number };

export class MemoryGuard {
  readonly #context: GuardContext;
  readonly #reader: MemoryReader;
  readonly #loop: Loop;
  readonly #startBootMs: number;
  #baselines: ReadonlyMap<string, Baseline> = new Map();
  #sampledBootMs = -Infinity;
  #availableBytes = Infinity;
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

  #check(): number {
    const nowMs = this.#context.clock.bootMs();
    const memory = this.#reader.readHost();
    const roomBytes = memoryRoomBytes(memory);
    const level = memoryLevel(memory, roomBytes < 0 ? this.#stalledFraction(nowMs) : 0);
    if (roomBytes >= 0) this.#stall = undefined;
    const isShrinking = memory.availableBytes < this.#availableBytes;
    this.#availableBytes = memory.availableBytes;
    if (nowMs - this.#sampledBootMs >= (level === "roomy" ? SAMPLE_MS : SHORT_SAMPLE_MS)) {
      const samples = this.#sample(memory, nowMs);
      const grown = roomBytes < 0 ? this.#findMostGrown(samples, memory) : undefined;
      const isReleasing = samples.some(
        ({ key }) => key === this.#killed?.key && nowMs - this.#killed.atMs < RELEASE_MS,
      );
      const mayEnd = level === "critical" || (level === "short" && grown?.user.isDatabase === false);
      if (grown !== undefined && mayEnd && !isReleasing) this.#end(grown.user, grown.growthBytes, nowMs);
      else this.#publish(grown && { service: grown.user.task.serviceName, bytes: roundedBytes(grown.user.bytes) });
    }
    if (roomBytes >= 0) this.#publish(undefined);
    return checkIntervalMs(roomBytes, isShrinking);
  }

  #stalledFraction(atMs: number): number {
    const stalledMs = this.#reader.readStalledMs();
    const last = this.#stall ?? { atMs, stalledMs, fraction: 0 };
    const elapsedMs = atMs - last.atMs;
    this.#stall = elapsedMs < STALL_MS ? last : { atMs, stalledMs, fraction: (stalledMs - last.stalledMs) / elapsedMs };
    return this.#stall.fraction;
  }

  /** Reads all running containers, and updates their baselines. */
  #sample(memory: HostMemory, nowMs: number): readonly Sample[] {
    this.#sampledBootMs = nowMs;
    const wallMs = this.#context.clock.nowMs();
    const samples = this.#context.containers().flatMap(({ task, container }) => {
      const { id, startedAtMs = wallMs } = container;
      const bytes = this.#reader.readContainer(container) ?? 0;
      // A clock that was set back must not make an old task young.
      return bytes > 0
        ? { task, container, bytes, key: `${id} ${startedAtMs}`, ageMs: Math.abs(wallMs - startedAtMs) }
        : [];
    });
    const outside = { key: OUTSIDE, bytes: outsideBytes(memory, samples), ageMs: nowMs - this.#startBootMs };
    this.#baselines = new Map(
      [...samples, outside]
        .filter(({ ageMs }) => ageMs >= START_MS)
        .map(({ key, bytes }) => [key, withUse(this.#baselines.get(key), bytes, nowMs)]),
    );
    return samples;
  }

  #findMostGrown(
    samples: readonly Sample[],
    memory: HostMemory,
  ): { readonly user: Sample & MemoryUser; readonly growthBytes: number } | undefined {
    const users = samples.flatMap((sample) => {
      const { task, container, key } = sample;
      const { oomScoreAdj = 0, oomKillDisable } = task.container.runtime;
      if (oomKillDisable === true || oomScoreAdj === EXEMPT_OOM_SCORE || container.state !== "running") return [];
      const isDatabase = oomScoreAdj < 0 || this.#reader.programsOf(container).some(isDatabaseServer);
      const reservedBytes = task.resources.reservations.memoryBytes;
      return { ...sample, baseline: this.#baselines.get(key), reservedBytes, isDatabase };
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
