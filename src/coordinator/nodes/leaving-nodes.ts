// Tracks nodes whose hosts are shutting down. Sends each one the number of its tasks that are still moving to other
// nodes, so that it can finish the shutdown when none is left.

import type { NodeId } from "../../core/model/ids.ts";
import { type Leaving, leavingTasks } from "../../core/plan/moves.ts";
import type { Log } from "../../ports/log.ts";
import type { CommitQueue } from "../commit-queue.ts";
import { nodeEvent } from "./observations.ts";

export type LeavingNodesInput = {
  readonly queue: Pick<CommitQueue, "state" | "commit">;
  readonly log: Log;
  /** Sends a node the number of its tasks that are still moving. */
  readonly tell: (id: NodeId, tasks: number) => void;
};

export class LeavingNodes {
  readonly #input: LeavingNodesInput;
  #ids: ReadonlySet<NodeId> = new Set();
  /** The nodes that are waiting for their tasks to move, with the last count sent to each. */
  readonly #waiting = new Map<NodeId, number | undefined>();
  /** Nodes whose shutdown event has not been emitted yet. */
  readonly #news = new Set<NodeId>();

  constructor(input: LeavingNodesInput) {
    this.#input = input;
  }

  /** The IDs of the nodes that are shutting down. The set is replaced on each change, never mutated. */
  get ids(): ReadonlySet<NodeId> {
    return this.#ids;
  }

  /** Records whether a node's host is shutting down. Run the planner afterwards. */
  note(id: NodeId, isLeaving: boolean): void {
    const others = [...this.#ids].filter((other) => other !== id);
    if (isLeaving) {
      this.#waiting.set(id, undefined);
      if (!this.#ids.has(id)) this.#news.add(id);
      this.#ids = new Set([...others, id]);
    } else if (this.#ids.has(id)) {
      this.#waiting.delete(id);
      this.#news.delete(id);
      this.#ids = new Set(others);
    }
  }

  /**
   * Called when the node's session closes, because the host is off or stopped waiting. The node counts as shutting down
   * until it reconnects.
   */
  ended(id: NodeId): void {
    this.#waiting.delete(id);
  }

  /** Sends changed task counts to the waiting nodes. Call it whenever the planner is idle. */
  answer(): void {
    const { queue, tell } = this.#input;
    for (const [id, before] of this.#waiting) {
      const leaving = leavingTasks(queue.state, id);
      const tasks = leaving.moving.length;
      if (before === tasks) continue;
      this.#waiting.set(id, tasks);
      tell(id, tasks);
      if (this.#news.delete(id)) this.#announce(id, leaving);
    }
  }

  #announce(id: NodeId, { moving, staying }: Leaving): void {
    const { queue, log } = this.#input;
    const stay = staying.length === 0 ? "" : `; ${staying.length === 1 ? "1 stays" : `${staying.length} stay`} with it`;
    const tasks = moving.length === 1 ? "1 task" : `${moving.length === 0 ? "no" : moving.length} tasks`;
    const what = `shuts down: moving ${tasks} away${stay}`;
    queue
      .commit((state) => ({
        changes: [],
        events: [nodeEvent(state, id, "node.shutting_down", what)],
        result: undefined,
      }))
      .catch(() => log.error("event not committed", { node: id, event: what }));
  }
}
