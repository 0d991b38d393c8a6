// Plans what concerns a deployment as a whole: records its outcome, removes the services that have left the file once
// the rest has succeeded, and brings back a service whose successor has failed. Pure.

import type { ServiceId } from "../../base/ids.ts";
import { deploymentsByStack, type History } from "../../facts/cluster/deployments.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { imagesAfterRemoval } from "../../facts/services/rolled-back-images.ts";
import { taskLookupOf } from "../../facts/services/task-lookup.ts";
import { awaitedResultOf } from "../../facts/stacks/change-result.ts";
import { currentHistoryOf, historyChanges, withNewest } from "../../facts/stacks/deployment-history.ts";
import { withLastRecords } from "../../facts/stacks/returning-service.ts";
import type { VersionRef } from "../../model/deployment.ts";
import { stateAfter } from "../../model/draft-state.ts";
import { eventOf, standardEvent } from "../../model/events.ts";
import type { Change, EventDraft, Service } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import type { PlanBuilder } from "../tasks/plan-builder.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import { planReturn, removalChanges, type StackChange } from "./return-predecessor.ts";

/** Call it when no service has a step left, so that all rollouts are up to date. */
export function planDeployments({ steps, view }: PlanBuilder, state: State): void {
  const histories = deploymentsByStack(state);
  const servicesByStack = Map.groupBy(
    state.service.values().filter(({ oneOffSourceId }) => oneOffSourceId === undefined),
    ({ stack }) => stack,
  );
  const tasksOf = taskLookupOf(state);
  for (const stack of new Set([...histories.keys(), ...servicesByStack.keys()])) {
    if (stack === undefined) continue;
    const [stored = [], services = []] = [histories.get(stack), servicesByStack.get(stack)];
    const history = currentHistoryOf(state, stack, stored, services, tasksOf);
    const change = planRemovals(view, state, history, services) ?? planReturn(view, state, history);
    const next =
      change === undefined ? history : withLastRecords(state, stateAfter(state, change.changes), change.history);
    const changes = [...(change?.changes ?? []), ...historyChanges(stored, next)];
    if (changes.length === 0) continue;
    const events = [...outcomeEvents(stored, next), ...(change?.events ?? [])];
    steps.push({ kind: "deployment", stack, changes, events });
    // The next step must see the cluster's lists as this one leaves them.
    if (change !== undefined) return;
  }
}

function outcomeEvents(stored: History, history: History): readonly EventDraft[] {
  return history.flatMap(({ id, stack, number, outcome, failedServices = [] }) => {
    const before = stored.find((one) => one.id === id);
    if (before === undefined || outcome === before.outcome || outcome === "running") return [];
    const cause = failedServices.length === 0 ? "" : `, because of ${failedServices.join(", ")}`;
    const message = `deployment ${number} of ${stack} has ${outcome}${cause}`;
    return eventOf(`stack.${outcome}`, { id: stack, name: stack }, message);
  });
}

function planRemovals(
  view: ClusterView,
  state: State,
  history: History,
  services: readonly Service[],
): StackChange | undefined {
  const leaving = services.filter((service) => service.leaving !== undefined);
  if (leaving.length === 0) return undefined;
  const hasSucceeded = (awaited: VersionRef): boolean => awaitedResultOf(state, awaited) === "succeeded";
  const done = leaving.filter((one) => one.leaving?.awaits.every(hasSucceeded));
  if (done.length > 0)
    return { history: withRemoved(history, done), ...removal(state, done, "the rest of its deployment has succeeded") };
  for (const group of [...leaving.map((service) => [service]), leaving]) {
    const successor = findServiceWithoutRoom(view, state, group);
    if (successor === undefined) continue;
    return {
      history: withRemoved(history, group, successor),
      ...removal(state, group, `${successor.name} needs its room`),
    };
  }
  return undefined;
}

/** The removal is part of the newest deployment, and makes no record of its own. */
function withRemoved(history: History, services: readonly Service[], successor?: Service): History {
  const ids = new Set<ServiceId>(services.map(({ id }) => id));
  return withNewest(history, (newest) => ({
    ...newest,
    services: newest.services.filter(({ id }) => !ids.has(id)),
    removed: [
      ...newest.removed.filter(({ id }) => !ids.has(id)),
      ...services.map(({ id, name, version }) => ({
        id,
        name,
        version,
        ...(successor && { successorIds: [successor.id] }),
      })),
    ],
  }));
}

/** Returns an awaited service with a task that no node can take now, but could without these services. */
function findServiceWithoutRoom(view: ClusterView, state: State, leaving: readonly Service[]): Service | undefined {
  // Nothing gives way to a change that has failed.
  const awaits = leaving.flatMap((service) => service.leaving?.awaits ?? []);
  const awaitedIds = new Set(awaits.flatMap((one) => (awaitedResultOf(state, one) === "failed" ? [] : one.id)));
  const tasks = [...state.task.values()].filter(({ desired }) => desired === "running");
  const obstacles = tasks.filter(({ serviceId }) => leaving.some(({ id }) => id === serviceId));
  return tasks
    .filter((task) => awaitedIds.has(task.serviceId) && task.nodeId === undefined && task.waitsFor === undefined)
    .flatMap((task) => {
      const service = state.service.get(task.serviceId);
      const fits = (): boolean => service !== undefined && view.wouldFit(service, task.specVersion, task);
      return service !== undefined && !fits() && view.usage.withoutTasks(obstacles, fits) ? service : [];
    })[0];
}

function removal(state: State, services: readonly Service[], reason: string): Omit<StackChange, "history"> {
  const remaining = [...state.service.values()].filter((service) => !services.includes(service));
  const isUsed = (name: string): boolean =>
    remaining.some((service) => specOf(state, service).template.networks.some(({ network }) => network === name));
  const names = services.flatMap(({ leaving }) => leaving?.networks ?? []).filter((name) => !isUsed(name));
  const networks = [...state.network.values()].filter(({ name }) => names.includes(name));
  return {
    changes: [
      ...imagesAfterRemoval(state, services).map((record): Change => ({ op: "put", kind: "image", record })),
      ...services.flatMap(removalChanges),
      ...networks.map(({ id }): Change => ({ op: "delete", kind: "network", id })),
    ],
    events: [
      ...services.map((service) => standardEvent("service.removed", service, reason)),
      ...networks.map((network) => standardEvent("network.removed", network)),
    ],
  };
}
