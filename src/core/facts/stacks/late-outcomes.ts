// Follows a deployment that had no result when the next one came. The updates that no later deployment has touched go
// on, and decide its outcome. Pure.

import type { DeployedService, Deployment } from "../../model/deployment.ts";
import { type State, versionKey } from "../../model/world.ts";
import { finalVersionOf, type History } from "../cluster/deployments.ts";
import { type TaskLookup, taskLookupOf } from "../services/task-lookup.ts";
import { changeResultOf } from "./change-result.ts";

/** Returns the outcome that a deployment which is stored as `replaced` has by now. */
export function lateOutcomeOf(
  state: State,
  history: History,
  { number, services }: Deployment,
  tasksOf: TaskLookup,
): Pick<Deployment, "outcome" | "failedServices"> {
  const later = history.filter((one) => one.number > number);
  const isUntouched = ({ id, version }: DeployedService): boolean =>
    later.every((next) => next.services.some((one) => one.id === id && one.version === version && !one.isChanged));
  const changed = services.filter(({ isChanged }) => isChanged);
  const results = changed
    .filter(isUntouched)
    .map((entry) => ({ entry, result: changeResultOf(state, entry, tasksOf) }));
  // If a version has become stable, a later failure is that of a restart.
  const failedServices = results.flatMap(({ entry: { id, name, version }, result }) =>
    result === "failed" && state.serviceVersion.get(versionKey(id, version))?.stable !== true ? name : [],
  );
  if (failedServices.length > 0) return { outcome: "failed", failedServices };
  // A rollback may lead to a deployment that has succeeded, so all its versions must still be there.
  const isKept = services.every(
    (one) => state.service.has(one.id) && state.serviceVersion.has(versionKey(one.id, finalVersionOf(one))),
  );
  if (!isKept || results.length < changed.length || results.some(({ result }) => result === "failed"))
    return { outcome: "replaced" };
  return { outcome: results.every(({ result }) => result === "succeeded") ? "succeeded" : "running" };
}

export function isStillRunning(state: State, history: History, deployment: Deployment): boolean {
  return (
    deployment.outcome === "replaced" &&
    lateOutcomeOf(state, history, deployment, taskLookupOf(state)).outcome === "running"
  );
}
