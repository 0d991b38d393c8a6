// Adds to the plan of a deployment the order in which each service replaces its tasks. It asks the planner's own rule,
// on the state that the deployment leads to. Pure.

import type { DeployStepView, UpdateOrderView } from "#contract/services/stacks.ts";
import { byName } from "#core/base/compare.ts";
import type { Command } from "#core/commands/base/command.ts";
import { formatRoundedDuration } from "#core/facts/services/rollouts.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import { chosenOrderOf } from "#core/model/services/update-policy.ts";
import { applyChanges, copyState, type World } from "#core/model/world.ts";
import { orderOf } from "#core/plan/rollout/order.ts";
import { ClusterView } from "#core/plan/view/cluster-view.ts";
import { slotOf, type ServiceSnapshot } from "#core/plan/view/service-snapshot.ts";
import { beginsGapWhenStopped } from "#core/routes/planned-gap.ts";

const KILLED_EXIT_CODE = 137;

export function withUpdateOrders<
  Result extends { readonly steps: readonly DeployStepView[]; readonly warnings: readonly string[] },
>(world: World, command: Command<Result>): Command<Result> {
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
    const orders = new Map<DeployStepView | undefined, UpdateOrderView | undefined>();
    const warnings = [...outcome.result.warnings];
    for (const service of [...state.service.values()].filter(({ name }) => stepsByName.has(name)).sort(byName)) {
      const snapshot = view.snapshotOf(service, tasks.get(service.id) ?? []);
      const order = firstOrderOf(view, snapshot);
      orders.set(stepsByName.get(service.name), order);
      if (order?.holdsRequests === true) warnings.push(...slowStopWarnings(snapshot));
    }
    const steps = outcome.result.steps.map((step) => {
      const order = orders.get(step);
      return order === undefined ? step : { ...step, order };
    });
    return { ...outcome, result: { ...outcome.result, steps, warnings } };
  };
}

/** Returns undefined if the order does not matter, because no task works or both versions run side by side. */
function firstOrderOf(view: ClusterView, snapshot: ServiceSnapshot): UpdateOrderView | undefined {
  const { service } = snapshot;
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
    holdsRequests: kind === "stop-first" && serving.length === 1 && beginsGapWhenStopped(spec, task.status),
  };
}

/** A container's first process ignores SIGTERM unless it has a handler, and plain Node.js and Python programs have none. */
function slowStopWarnings({ service, version, tasks }: ServiceSnapshot): readonly string[] {
  const { stopGraceMs, init } = version.spec.template.container;
  if ((version.spec.ingress ?? []).length === 0) return [];
  const [last] = tasks
    .filter(({ record }) => record.beginsGap)
    .sort((a, b) => b.record.createdAtMs - a.record.createdAtMs);
  if (last?.status?.exitCode !== KILLED_EXIT_CODE || init === true || stopGraceMs <= 1_000) return [];
  return [
    `${service.name} had not exited after its last stop signal, so requests waited ${formatRoundedDuration(stopGraceMs)} longer. If the program ignores SIGTERM, add init: true`,
  ];
}
