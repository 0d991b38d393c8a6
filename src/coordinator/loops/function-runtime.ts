// Compares the nodes' runtimes for functions whenever something about a node is committed, and once at the start.

import { followRuntime } from "../../core/commands/function-runtime.ts";
import { reasonOf } from "../../core/model/errors.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { CommitQueue } from "../commit-queue.ts";

type Context = { readonly queue: CommitQueue; readonly clock: Clock; readonly log: Log };

export function watchFunctionRuntime({ queue, clock, log }: Context): void {
  const look = (): void => {
    if (followRuntime(queue.state, clock.nowMs()).changes.length === 0) return;
    queue
      .commit((state) => followRuntime(state, clock.nowMs()))
      .catch((error: unknown) => log.error("cannot update functions to the new runtime", { reason: reasonOf(error) }));
  };
  queue.onCommit((changes) => {
    if (changes.some(({ kind }) => kind === "nodeStatus" || kind === "node")) look();
  });
  look();
}
