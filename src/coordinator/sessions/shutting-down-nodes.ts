// Tracks nodes whose hosts are shutting down. Sends each such node the number of its tasks that are still moving to
// other nodes. The node finishes its shutdown when that number is zero.

import type { NodeId } from "#core/base/ids.ts";
import { type ShutdownTasks, shutdownTasksOf } from "#core/plan/tasks/moves.ts";
import type { Log } from "#ports/log.ts";
import type { CommitQueue } from "../base/commit-queue.ts";
import { nodeEvent } from "./report-batcher.ts";

export type ShuttingDownNodesInput = {
  readonly queue: Pick<CommitQueue, "state" | "commit">;
  readonly log: Log;
  /** Sends a node the number of its tasks that are still moving. */
  readonly sendMovingTaskCount: (id: NodeId, tasks: number) => void;
};

export class ShuttingDownNodes {
  readonly #input: ShuttingDownNodesInput;
  #ids: ReadonlySet<NodeId> = new Set();
  /** The nodes that are waiting for their tasks to move, with the last count sent to each. */
  readonly #lastSentCounts = new Map<NodeId, number | undefined>();
  /** Nodes whose shutdown event has not been emitted yet. */
  readonly #pendingEventNodeIds = new Set<NodeId>();

  constructor(input: ShuttingDownNodesInput) {
    this.#input = input;
  }

  /** The IDs of the nodes that are shutting down. The set is replaced on each change, never mutated. */
  get ids(): ReadonlySet<NodeId> {
    return this.#ids;
  }

  /** Records whether a node's host is shutting down. The caller must then run the planner, which moves the tasks. */
  setShuttingDown(id: NodeId, isShuttingDown: boolean): void {
    const otherIds = [...this.#ids].filter((other) => other !== id);
    if (isShuttingDown) {
      this.#lastSentCounts.set(id, undefined);
      if (!this.#ids.has(id)) this.#pendingEventNodeIds.add(id);
      this.#ids = new Set([...otherIds, id]);
    } else if (this.#ids.has(id)) {
      this.#lastSentCounts.delete(id);
      this.#pendingEventNodeIds.delete(id);
      this.#ids = new Set(otherIds);
    }
  }

  /**
   * Called when the node's session closes. The host is then off, or no longer waits for its tasks to move. The node
   * counts as shutting down until it reconnects.
   */
  onSessionClosed(id: NodeId): void {
    this.#lastSentCounts.delete(id);
  }

  /** Sends changed task counts to the waiting nodes. Call it whenever the planner is idle. */
  sendCounts(): void {
    const { queue, sendMovingTaskCount } = this.#input;
    for (const [id, lastSent] of this.#lastSentCounts) {
      const tasks = shutdownTasksOf(queue.state, id);
      const movingCount = tasks.moving.length;
      if (lastSent === movingCount) continue;
      this.#lastSentCounts.set(id, movingCount);
      sendMovingTaskCount(id, movingCount);
      if (this.#pendingEventNodeIds.delete(id)) this.#emitShutdownEvent(id, tasks);
    }
  }

  #emitShutdownEvent(id: NodeId, { moving, staying }: ShutdownTasks): void {
    const { queue, log } = this.#input;
    const stayingText =
      staying.length === 0 ? "" : `; ${staying.length === 1 ? "1 stays" : `${staying.length} stay`} with it`;
    const movingText = moving.length === 1 ? "1 task" : `${moving.length === 0 ? "no" : moving.length} tasks`;
    const message = `shuts down: moving ${movingText} away${stayingText}`;
    queue
      .commit((state) => ({
        changes: [],
        events: [nodeEvent(state, id, "node.shutting_down", message)],
        result: undefined,
      }))
      .catch(() => log.error("cannot save an event", { node: id, event: message }));
  }
}
