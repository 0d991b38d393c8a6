// Computes the parts of a service's progress that depend on the rest of its deployment. Pure.

import type { ProgressView } from "#contract/cluster/system.ts";
import { deploymentsOf, deploymentToReturnTo } from "#core/facts/cluster/deployments.ts";
import { awaitedResultOf } from "#core/facts/stacks/change-result.ts";
import { describeMixture } from "#core/facts/stacks/mixture.ts";
import type { Service } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";

type Outcome = Pick<ProgressView, "state" | "done" | "ok" | "message">;
type ProgressOf = (serviceId: string) => Outcome;

/** A command waits for the removal of a leaving service, unless that needs a user or takes as long as a user has set. */
export function leavingOutcome(state: State, { leaving }: Service, progressOf: ProgressOf): Outcome {
  const awaits = (leaving?.awaits ?? []).filter((awaited) => awaitedResultOf(state, awaited) !== "succeeded");
  const progress = awaits.map((awaited) => ({ ...progressOf(awaited.id), result: awaitedResultOf(state, awaited) }));
  const hasFailed = progress.some(({ done, ok, result }) => result === "failed" || (done && !ok));
  const isOnTrial = progress.some(({ done, state: now }) => done && (now === "trial" || now === "switched"));
  const message = hasFailed
    ? "it still runs, because the deployment has not succeeded"
    : "it serves until the rest has succeeded";
  return { state: "converging", done: hasFailed || isOnTrial, ok: true, message };
}

/** Returns the outcome of a new service that davit has removed again. It is done when its predecessor is back. */
export function undoneOutcome(
  state: State,
  serviceId: string,
  isSettled: (id: string) => boolean,
): (Outcome & { readonly service: string }) | undefined {
  for (const { services, removed } of state.deployment.values()) {
    const entry = services.find(({ id, undoneBecause }) => id === serviceId && undoneBecause !== undefined);
    if (entry === undefined) continue;
    const returned = removed.filter(({ id }) => state.service.get(id)?.isRollback === true);
    const done = returned.every(({ id }) => isSettled(id));
    const message = `${returned.map(({ name }) => name).join(", ")} ${done ? "has returned" : "returns"} in its place, because it failed: ${entry.undoneBecause}`;
    return { service: entry.name, state: done ? "rolled_back" : "rolling_back", done, ok: false, message };
  }
  return undefined;
}

/** For a service that is failing: what its deployment has changed apart from it. */
export function mixtureField(state: State, stack: string | undefined, name: string): Pick<ProgressView, "deployment"> {
  if (stack === undefined) return {};
  const history = deploymentsOf(state, stack);
  const newest = history.at(-1);
  if (newest?.isRollback === true || !newest?.services.some((one) => one.name === name && one.isChanged)) return {};
  const mixture = describeMixture(state, stack, [name]);
  const number = deploymentToReturnTo(history)?.number;
  const isAdded = newest.services.some(
    (one) => one.name === name && one.fromVersion === undefined && !one.undoneBecause,
  );
  const isWaiting = newest.services.some(({ id }) => state.rollout.get(id)?.isBlocked === true);
  const needsRollback = number !== undefined && (mixture.length > 0 || isAdded || isWaiting);
  return { deployment: { mixture, ...(needsRollback && { rollbackCommand: `davit stack rollback ${stack}` }) } };
}
