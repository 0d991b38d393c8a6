// Defines a move of a task to another node, as planned by a rebalance. Pure.

import type { NodeId, TaskId } from "../../base/ids.ts";

/** A task, and the node on which its replacement is created before the task stops. */
export type Move = {
  readonly taskId: TaskId;
  readonly nodeId: NodeId;
  /**
   * Set for moves that davit starts automatically. Such a move waits until no other task of the service is changing,
   * even if the update policy allows parallel changes.
   */
  readonly isExclusive?: true;
  /** The tasks that had already failed to replace this one, in an update or another move. They do not end this move. */
  readonly earlierTaskIds?: readonly TaskId[];
};
