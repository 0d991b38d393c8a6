// Sets and clears the node condition `mesh`, which means that the network between nodes does not work. Agents report
// which peers they cannot reach, but only the coordinator knows whether those peers are up.

import type { NodeId } from "#core/base/ids.ts";
import { findMeshFaults } from "#core/mesh/mesh-faults.ts";
import { type ConditionState, observeCondition } from "#core/model/nodes/condition-state.ts";
import type { NodeStatus } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import type { CommitRequest } from "../base/commit-queue.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import { conditionEvents } from "../sessions/report-batcher.ts";

const CHECK_INTERVAL_MS = 2_500;
/** A fault counts only after this time, so that peers can reconnect to a node that has just come back. */
const FAULT_DELAY_MS = 15_000;

export class MeshConditionController extends Controller {
  #conditions: ReadonlyMap<NodeId, ConditionState> = new Map();

  constructor(context: ControllerContext) {
    super(context, { name: "mesh-condition", firstRunAfterMs: CHECK_INTERVAL_MS });
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock, worldOf } = this.context;
    const faults = findMeshFaults(worldOf(queue.state));
    this.#conditions = new Map(
      [...queue.state.nodeStatus.values()].map(({ id }) => [
        id,
        observeCondition(this.#conditions.get(id), faults.get(id), FAULT_DELAY_MS, clock.bootMs()),
      ]),
    );
    if (this.#planCommit(queue.state).changes.length > 0)
      await queue.commit((state) => ({ ...this.#planCommit(state), result: undefined }));
    return CHECK_INTERVAL_MS;
  }

  #planCommit(state: State): CommitRequest {
    const updates = [...state.nodeStatus.values()].flatMap((stored) => {
      const record = withMeshCondition(stored, this.#conditions.get(stored.id), this.context.clock.nowMs());
      return record === stored ? [] : [{ stored, record }];
    });
    return {
      changes: updates.map(({ record }) => ({ op: "put", kind: "nodeStatus", record })),
      events: updates.flatMap(({ stored, record }) => conditionEvents(state, stored, record)),
    };
  }
}

/** Returns the same object if nothing changes. */
function withMeshCondition(stored: NodeStatus, observed: ConditionState | undefined, nowMs: number): NodeStatus {
  if (observed === undefined || observed.result === "unchecked") return stored;
  const { conditions: { mesh, ...others } = {}, ...status } = stored;
  const reason = observed.result === "bad" ? observed.reason : undefined;
  if (reason === mesh?.reason) return stored;
  const conditions = reason === undefined ? others : { ...others, mesh: { reason, sinceMs: mesh?.sinceMs ?? nowMs } };
  return Object.keys(conditions).length === 0 ? status : { ...status, conditions };
}
