// Commits the decisions of autoscaling: a new number of replicas, and the obstacle (a lasting reason why the service
// cannot get the tasks that it needs). Neither change creates a new version of the service. Pure.

import { type ScalingStep, SHRINK_WINDOW_MS } from "../../autoscale/decide.ts";
import { describeDemand } from "../../autoscale/demand.ts";
import type { EventDraft, Service, ScalingObstacle } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type CommandOutcome, standardEvent } from "../base/command.ts";

export type ScalingChange = {
  /** The record that the decision was made for. */
  readonly service: Service;
  readonly step: ScalingStep | undefined;
  readonly obstacle: ScalingObstacle | undefined;
};

/**
 * Whether the change is worth a commit. Only a different cause counts as a change of the obstacle, so new numbers in
 * the obstacle's text cause no commit.
 */
export function changesService({ service, step, obstacle }: ScalingChange): boolean {
  return step !== undefined || obstacle?.cause !== service.scalingObstacle?.cause;
}

/** Skips a service that has changed since the decision. */
export function applyScalingChanges(state: State, changes: readonly ScalingChange[]): CommandOutcome<void> {
  const changeSet = new ChangeSet();
  for (const { service, step, obstacle } of changes) {
    if (state.service.get(service.id)?.index !== service.index) continue;
    const { scalingObstacle: _previous, ...rest } = service;
    changeSet.replace("service", service, {
      ...rest,
      ...(step === undefined ? {} : { mode: { kind: "replicated", replicas: step.to } }),
      ...(obstacle === undefined ? {} : { scalingObstacle: obstacle }),
    });
    if (step !== undefined) changeSet.addEvent(stepEvent(service, step));
  }
  return changeSet.finish(undefined);
}

function stepEvent(service: Service, step: ScalingStep): EventDraft {
  const { from, to } = step;
  const event = (reason: string): EventDraft =>
    standardEvent("service.autoscaled", service, `replicas ${from} → ${to}: ${reason}`);
  if (step.cause === "bounds") return { ...event("the count was outside min and max"), data: { from, to } };
  const { signal, load, target, windowMs } = step.demand;
  const shrinkReason = to < from ? `it has needed no more for ${SHRINK_WINDOW_MS / 60_000} min; ` : "";
  return {
    ...event(`${shrinkReason}${describeDemand(step.demand)}`),
    data: { from, to, signal, load: Number(load.toFixed(3)), target, seconds: windowMs / 1_000 },
  };
}
