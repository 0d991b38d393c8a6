// Adds to the plan of a deployment the order in which each service replaces its tasks. It asks the planner's own rule,
// on the state that the deployment leads to. Pure.

import type { DeployStepView, UpdateOrderView } from "../contract/stacks.ts";
import type { Command } from "../core/commands/command.ts";
import type { Service, Task } from "../core/model/records.ts";
import { isJobMode } from "../core/model/service-spec.ts";
import { chosenOrderOf } from "../core/model/update-policy.ts";
import { applyChanges, copyState, type World } from "../core/model/world.ts";
import { ClusterView } from "../core/plan/cluster-view.ts";
import { orderOf } from "../core/plan/rollout/order.ts";
import { slotOf } from "../core/plan/service-snapshot.ts";
import { byName } from "../core/model/compare.ts";

export function withUpdateOrders<Result extends { readonly steps: readonly DeployStepView[] }>(
  world: World,
  command: Command<Result>,
): Command<Result> {
  return (before, context) => {
    const outcome = command(before, context);
    const updates = outcome.result.steps.filter(
      ({ kind, subject, replacesTasks }) => kind === "update" && subject.kind === "service" && replacesTasks,
    );
    if (updates.length === 0) return outcome;
    const state = copyState(before);
    applyChanges(state, outcome.changes);
    const view = new ClusterView({ ...world, state }, context.nowMs);
    const tasks = Map.groupBy(state.task.values(), ({ serviceId }) => serviceId);
    const stepsByName = new Map(updates.map((step) => [step.subject.name, step]));
    const orders = new Map(
      [...state.service.values()]
        .filter(({ name }) => stepsByName.has(name))
        .sort(byName)
        .map((service) => [stepsByName.get(service.name), firstOrderOf(view, service, tasks.get(service.id) ?? [])]),
    );
    const steps = outcome.result.steps.map((step) => {
      const order = orders.get(step);
      return order === undefined ? step : { ...step, order };
    });
    return { ...outcome, result: { ...outcome.result, steps } };
  };
}

/** Returns undefined if the order does not matter, because no task works or both versions run side by side. */
function firstOrderOf(view: ClusterView, service: Service, records: readonly Task[]): UpdateOrderView | undefined {
  const snapshot = view.snapshotOf(service, records);
  const { spec } = snapshot.version;
  const serving = snapshot.tasks.filter(({ isActive, isHealthy, isCurrent }) => isActive && isHealthy && !isCurrent);
  const [task] = serving;
  if (task === undefined || isJobMode(service.mode) || spec.update.strategy !== undefined) return undefined;
  const slot = slotOf(task.record.slot, [task], task.record.boundNodeId);
  const { kind, reason, nodeId } = orderOf(view, snapshot, slot, task);
  if (nodeId !== undefined) view.freeMemory.expectTask(service.id, nodeId);
  return {
    kind,
    reason,
    overrulesFile: (chosenOrderOf(spec, service.isRollback) ?? kind) !== kind,
    holdsRequests: kind === "stop-first" && serving.length === 1 && (spec.ingress ?? []).length > 0,
  };
}
