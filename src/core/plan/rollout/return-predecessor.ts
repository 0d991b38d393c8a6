// Brings back a service that had to stop for its successor, as after a change of its name, when that successor has
// failed. The rules are those of an automatic rollback: the new code must not have changed the data. Pure.

import { confinedPatternsOf } from "../../facts/access/confined-stacks.ts";
import { deploymentToReturnTo, type History } from "../../facts/cluster/deployments.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { withNewest } from "../../facts/stacks/deployment-history.ts";
import { portsOf } from "../../facts/stacks/leaving-services.ts";
import { removedNeedOf } from "../../facts/stacks/removed-needs.ts";
import { quarantineAddress, reclaimAddress, returningService } from "../../facts/stacks/returning-service.ts";
import { versionViolations } from "../../grants/missing-grants.ts";
import { StackScope } from "../../grants/stack-scope.ts";
import type { LastRecord, RemovedService } from "../../model/deployment.ts";
import { standardEvent } from "../../model/events.ts";
import { routeKey } from "../../model/network/ingress.ts";
import type { Change, EventDraft, Service, ServiceVersion } from "../../model/records.ts";
import { chosenFailureActionOf } from "../../model/services/update-policy.ts";
import { type State, versionKey } from "../../model/world.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import { mayHaveNewerData } from "./after-failure.ts";
import { failureReason } from "./failures.ts";

export type StackChange = {
  readonly history: History;
  readonly changes: readonly Change[];
  readonly events: readonly EventDraft[];
};

export function removalChanges(service: Service): readonly Change[] {
  return [{ op: "delete", kind: "service", id: service.id }, ...quarantineAddress(service)];
}

export function planReturn(view: ClusterView, state: State, history: History): StackChange | undefined {
  const newest = history.at(-1);
  if (newest === undefined || newest.outcome === "succeeded") return undefined;
  for (const removed of newest.removed) {
    const change = removed.successorIds && !state.service.has(removed.id) && returnOf(view, state, history, removed);
    if (change) return change;
  }
  return undefined;
}

function returnOf(view: ClusterView, state: State, history: History, removed: RemovedService): StackChange | undefined {
  const version = state.serviceVersion.get(versionKey(removed.id, removed.version));
  const last = history
    .flatMap(({ services }) => services)
    .findLast(({ id, lastRecord }) => id === removed.id && lastRecord)?.lastRecord;
  const entries = history.at(-1)?.services.filter(({ id }) => removed.successorIds?.includes(id)) ?? [];
  // A version that was serving has proved itself, even if the next deployment came within its monitor period.
  const wasServing = deploymentToReturnTo(history)?.services.some(
    (one) => one.id === removed.id && one.version === removed.version,
  );
  if (version === undefined || !(version.stable || wasServing) || last === undefined || entries.length === 0)
    return undefined;
  // A successor that existed before has gone back by itself. A new one has nothing to go back to, and is removed.
  const failures = entries
    .filter(({ returnedTo, undoneBecause }) => returnedTo === undefined && undoneBecause === undefined)
    .map(({ id }) => state.service.get(id))
    .map((service) => service && { service, reason: undoableFailureOf(view, state, service, version) });
  const undone = failures.flatMap((one) => (one?.reason === undefined ? [] : { ...one, reason: one.reason }));
  if (
    undone.length < failures.length ||
    !mayReturn(
      state,
      last,
      version,
      undone.map(({ service }) => service),
    )
  )
    return undefined;
  const reason = `${entries.map(({ name }) => name).join(", ")} failed`;
  const change = { nowMs: view.nowMs, reason };
  const leaving = { awaits: entries.map(({ id, version: number }) => ({ id, version: number })), networks: [] };
  const record = { ...returningService(state, version, last, change), leaving };
  return {
    history: withNewest(history, (newest) => ({
      ...newest,
      removed: newest.removed.map(({ successorIds, ...one }) =>
        one.id === removed.id || !successorIds ? one : { ...one, successorIds },
      ),
      services: newest.services.map((entry) => {
        const failure = undone.find(({ service }) => service.id === entry.id);
        return failure === undefined ? entry : { ...entry, undoneBecause: failure.reason };
      }),
    })),
    changes: [
      ...undone.flatMap(({ service }) => removalChanges(service)),
      { op: "put", kind: "service", record },
      ...reclaimAddress(state, record),
    ],
    events: [
      ...undone.map((one) =>
        standardEvent("service.removed", one.service, `${removed.name} returns, because it failed: ${one.reason}`),
      ),
      standardEvent("service.created", record, `it returns, because ${reason}`),
    ],
  };
}

/** Returns why a new service has failed, if it may give way to the version whose place it took. */
function undoableFailureOf(
  view: ClusterView,
  state: State,
  service: Service,
  earlier: ServiceVersion,
): string | undefined {
  const rollout = state.rollout.get(service.id);
  const action = chosenFailureActionOf(specOf(state, service));
  if (rollout === undefined || rollout.fromVersion !== undefined || (action ?? "rollback") !== "rollback")
    return undefined;
  if (rollout.failedTaskIds.length === 0 || rollout.completedAtMs !== undefined) return undefined;
  const snapshot = view.snapshotOf(
    service,
    [...state.task.values()].filter(({ serviceId }) => serviceId === service.id),
  );
  const failed = snapshot.tasks.findLast(({ hasFailed, isHealthy, isActive }) => hasFailed && isActive && !isHealthy);
  if (failed === undefined || (action === undefined && mayHaveNewerData(view, snapshot, earlier))) return undefined;
  const output = failed.status?.lastOutput?.trim() ?? "";
  return `${failureReason(view, failed)}${output === "" ? "" : `\nlast output:\n${output}`}`;
}

/** Others may have taken its name, its ports or its routes, or its stack may have lost a grant. */
function mayReturn(state: State, last: LastRecord, version: ServiceVersion, undone: readonly Service[]): boolean {
  const { stack = "", name, ingress = [] } = version.spec;
  const [ports, routes] = [portsOf(version.spec, last), ingress.map(routeKey)];
  const isObstacle = (service: Service): boolean => {
    const spec = specOf(state, service);
    const hasRoute =
      service.stack !== stack && spec.ingress?.some((route) => routes.includes(routeKey(route))) === true;
    return spec.name === name || hasRoute || portsOf(spec, service).some((port) => ports.includes(port));
  };
  const lacksGrant =
    confinedPatternsOf(state, stack).length > 0 && versionViolations(new StackScope(state, stack), version).length > 0;
  return (
    !lacksGrant &&
    removedNeedOf(state, version) === undefined &&
    !state.service.values().some((service) => !undone.includes(service) && isObstacle(service))
  );
}
