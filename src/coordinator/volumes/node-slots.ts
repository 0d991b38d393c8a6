// Limits how many backups, restores, moves and deletions use one node at a time. Each holds one of the agent's 64
// streams while it lasts, and logs, commands and second copies need those too. Each kind of work has its own share, so
// that backups that hang delay no restore. The stacks of confined tokens have smaller shares, and leave room for others.

import { confinedPatternsOf } from "#core/facts/access/confined-stacks.ts";
import type { Node, Volume } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import type { Slot } from "../controllers/work-queue.ts";

const MAX_OF_KIND_FOR_CONFINED_PATTERN = 4;
const MAX_OF_KIND_FOR_OTHER_STACKS = 16;
/** For all kinds together. One pattern cannot reach `confined` alone. */
const MAX_TOTAL = { confined: 20, all: 40 };
/** A service may be down until its restore ends, so restores still start when other work has filled the node. */
const MAX_TOTAL_FOR_RESTORE = { confined: 24, all: 48 };

type WorkKind = "backups" | "restores" | "moves" | "deletions";

export function slotsFor(
  state: State,
  kind: WorkKind,
  stack: string | undefined,
  nodes: readonly (Node | undefined)[],
): readonly Slot[] {
  const patterns = confinedPatternsOf(state, stack);
  const total = kind === "restores" ? MAX_TOTAL_FOR_RESTORE : MAX_TOTAL;
  const noun = "operations on volumes";
  const counts = [
    ...patterns.map((pattern) => ({ key: `${kind} ${pattern}`, max: MAX_OF_KIND_FOR_CONFINED_PATTERN, noun: kind })),
    patterns.length === 0
      ? { key: kind, max: MAX_OF_KIND_FOR_OTHER_STACKS, noun: kind }
      : { key: "confined", max: total.confined, noun },
    { key: "all", max: total.all, noun },
  ];
  return nodes
    .filter((node) => node !== undefined)
    .flatMap(({ id, name }) => counts.map((count) => ({ ...count, key: `${id} ${count.key}`, nodeName: name })));
}

/** Keeps a volume's own backup and that of the whole cluster apart. Each runs the commands `before` and `after`. */
export function readerSlotOf({ id, name }: Volume, nodeName: string): Slot {
  return { key: `reader ${id}`, max: 1, noun: `backup of ${name}`, nodeName };
}

/** The controllers of volumes and backups share one instance. */
export class NodeSlots {
  readonly #running = new Set<ReadonlySet<string>>();
  readonly #onFree: (() => void) | undefined;
  #isAwaited = false;
  #nextEnd = Promise.withResolvers<void>();

  /** `onFree` is called when an operation ends after another has found a slot full. */
  constructor(onFree?: () => void) {
    this.#onFree = onFree;
  }

  /** Returns a slot that keeps a new operation from starting, if there is one. */
  findFull(slots: readonly Slot[]): Slot | undefined {
    const full = slots.find(({ key, max }) => [...this.#running].filter((keys) => keys.has(key)).length >= max);
    if (full !== undefined) this.#isAwaited = true;
    return full;
  }

  /** For one of several operations of a job. It holds no slot while it waits, so operations cannot block each other. */
  async whenFree<Result>(
    slots: readonly Slot[],
    signal: AbortSignal,
    operation: () => Promise<Result>,
  ): Promise<Result> {
    const aborted = new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
    while (!signal.aborted && this.findFull(slots) !== undefined) await Promise.race([this.#nextEnd.promise, aborted]);
    signal.throwIfAborted();
    return await this.during(slots, operation);
  }

  async during<Result>(slots: readonly Slot[], operation: () => Promise<Result>): Promise<Result> {
    const keys = new Set(slots.map(({ key }) => key));
    this.#running.add(keys);
    try {
      return await operation();
    } finally {
      this.#running.delete(keys);
      if (this.#isAwaited) {
        this.#isAwaited = false;
        this.#nextEnd.resolve();
        this.#nextEnd = Promise.withResolvers();
        this.#onFree?.();
      }
    }
  }
}
