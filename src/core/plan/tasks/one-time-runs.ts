// Decides whether a new task may be done after its first run. The service's earlier tasks can show that it is a server or
// a worker, which must be restarted even if its new task ends soon. Pure.

import { allowsFinishing, MAX_ONE_TIME_RUN_MS, wasRestartedAfterCleanExit } from "../../facts/services/restarts.ts";
import type { ServiceVersion, Task } from "../../model/records.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot } from "../view/service-snapshot.ts";

/** `version` is that of the new task. Each task passes `followsCleanExit` on, because the history is limited. */
export function oneTimeRunFields(
  { nowMs }: ClusterView,
  { tasks }: ServiceSnapshot,
  { spec }: ServiceVersion,
): Pick<Task, "mayFinish" | "followsCleanExit"> {
  const wasRestarted = ({ record, status, template }: EvaluatedTask): boolean =>
    record.followsCleanExit === true || (template?.restart.condition === "any" && wasRestartedAfterCleanExit(status));
  if (tasks.some(wasRestarted)) return { followsCleanExit: true };
  // A new version of a server or a worker that ends at once is broken, and its update must fail.
  const hasServedOrRunLong = ({ status }: EvaluatedTask): boolean =>
    status?.startedAtMs !== undefined &&
    ((status.listeningPorts ?? []).length > 0 ||
      (status.state === "running" ? nowMs : status.stateAtMs) - status.startedAtMs > MAX_ONE_TIME_RUN_MS);
  const isFirstRun = !tasks.some((task) => task.status?.isDone !== true && hasServedOrRunLong(task));
  return allowsFinishing(spec) && isFirstRun ? { mayFinish: true } : {};
}
