// Keeps a stack's services without tasks while its data is rolled back. Requests and connections wait meanwhile, as
// they do in a restart. Pure.

import type { ServiceSnapshot } from "../view/service-snapshot.ts";
import type { PlanBuilder } from "./plan-builder.ts";

export const DATA_ROLLBACK_REASON = "its stack gets the data of a backup";

/** A task that has completed stays, or it would run again. */
export function stopForDataRollback(builder: PlanBuilder, snapshot: ServiceSnapshot): void {
  const mayStop = !builder.view.waitsForCallersToStop(snapshot);
  for (const task of snapshot.tasks) {
    builder.finishDeregistration(task);
    builder.setStopGeneration(task);
    if (mayStop && task.isActive && !task.isCompleted) builder.stopForReplacement(snapshot, task, DATA_ROLLBACK_REASON);
  }
}
