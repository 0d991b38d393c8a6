// Decides when the stacks that sleep may write to davit's swap, and how much memory they may hold. That swap lies on a
// file system, which needs memory to write. If the kernel swapped when the whole host has none left, the host could hang
// for good. So the stacks run into a limit of their own before that, and are kept out of the swap at all other times.

import { reasonOf } from "#core/base/errors.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import { Loop } from "#ports/loop.ts";
import type { HostMemory, MemoryReader } from "../host/task-memory.ts";

/** The cgroup that holds all stacks that sleep. */
export interface StackSlice {
  /** `ownBytes` is its memory without what the kernel can drop. `limitBytes` is Infinity without a limit. */
  read(): { readonly ownBytes: number; readonly limitBytes: number };
  /** `open`: only its own limit and the agent move its pages to swap. `unused`: as if davit had no swap. */
  setGate(state: "closed" | "open" | "unused"): void;
  /** Tasks that want more wait for room. Resolves when the memory above the limit has left. */
  setLimit(bytes: number): Promise<void>;
}

/** What the stacks leave of the available memory. */
const MARGIN = { fraction: 0.1, maxBytes: 512 * 1024 ** 2 } as const;
/** A task at the limit waits this long for a closed gate. */
const CHECK_INTERVAL_MS = 1_000;

type Plan = { readonly limitBytes: number; readonly isNearLimit: boolean };

function planGate(memory: HostMemory, { ownBytes, limitBytes }: ReturnType<StackSlice["read"]>): Plan {
  const marginBytes = Math.min(memory.totalBytes * MARGIN.fraction, MARGIN.maxBytes);
  // With a full swap, the tasks would wait for ever. Without a limit, the memory guard ends the one that has grown.
  if (memory.freeSwapBytes.davit < marginBytes / 2) return { limitBytes: Infinity, isNearLimit: false };
  const possibleBytes = ownBytes + memory.availableBytes;
  const wantedBytes = Math.floor(Math.max(possibleBytes - marginBytes, possibleBytes / 2));
  const nextBytes = Math.abs(wantedBytes - limitBytes) < marginBytes / 8 ? limitBytes : wantedBytes;
  return { limitBytes: nextBytes, isNearLimit: nextBytes - ownBytes < Math.min(marginBytes, nextBytes / 4) };
}

export class SwapGate {
  readonly #slice: StackSlice;
  readonly #memory: Pick<MemoryReader, "readHost">;
  readonly #loop: Loop;
  #hasSwap: boolean | undefined;
  #isNearLimit = false;
  #writerCount = 0;

  constructor(
    { clock, log }: { readonly clock: Clock; readonly log: Log },
    slice: StackSlice,
    memory: Pick<MemoryReader, "readHost">,
  ) {
    this.#slice = slice;
    this.#memory = memory;
    this.#loop = new Loop({
      clock,
      run: () => this.#check(),
      onError: (error) => log.warn("cannot limit the memory of the stacks that sleep", { reason: reasonOf(error) }),
      retryMs: 10 * CHECK_INTERVAL_MS,
    });
  }

  /** Call this before the node gets davit's swap, and whenever a container of these stacks has started. */
  update(hasSwap: boolean): void {
    if (!hasSwap && this.#hasSwap === false) return;
    this.#hasSwap = hasSwap;
    this.#loop.wake();
  }

  /** The limit stays, because the stacks are thawed now and may not fit into the memory. */
  stop(): void {
    this.#loop.stop();
    if (this.#hasSwap === true) this.#slice.setGate("closed");
  }

  async whileOpen<Result>(write: () => Promise<Result>): Promise<Result> {
    this.#writerCount++;
    this.#setGate();
    try {
      return await write();
    } finally {
      this.#writerCount--;
      this.#setGate();
    }
  }

  async #check(): Promise<number | undefined> {
    const now = this.#slice.read();
    const plan = this.#hasSwap === true ? planGate(this.#memory.readHost(), now) : undefined;
    const { limitBytes = Infinity, isNearLimit = false } = plan ?? {};
    this.#isNearLimit = isNearLimit;
    this.#setGate();
    if (limitBytes !== now.limitBytes) await this.#slice.setLimit(limitBytes);
    return plan && CHECK_INTERVAL_MS;
  }

  #setGate(): void {
    if (this.#hasSwap === undefined || this.#loop.isStopped) return;
    const isOpen = this.#isNearLimit || this.#writerCount > 0;
    this.#slice.setGate(this.#hasSwap ? (isOpen ? "open" : "closed") : "unused");
  }
}
