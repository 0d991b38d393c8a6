// Starts a rebalance by saving the planned task moves on their services. The scheduler then performs them one after the
// other. Pure.

import type { MoveView, RebalanceView } from "#contract/services/tasks.ts";
import { DavitError } from "../../base/errors.ts";
import { asId, type ServiceId } from "../../base/ids.ts";
import { taskName } from "../../facts/services/tasks.ts";
import type { Service } from "../../model/records.ts";
import type { Move } from "../../model/services/move.ts";
import type { State, World } from "../../model/world.ts";
import { planRebalance, type RebalancePlan } from "../../place/rebalance.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, type CommandOutcome, standardEvent, unchanged } from "../base/command.ts";

/** `stays` lists the services whose tasks are not moved, each with the reason. */
export type RebalanceResult = Pick<RebalanceView, "moves" | "stays">;

/**
 * Saves the moves, replacing pending moves of an earlier rebalance. `confirmedMoves` are the moves that the user
 * approved. Without them, the current plan is used. Throws `out_of_sequence` if a confirmed move no longer applies.
 */
export function rebalance(input: {
  readonly worldOf: (state: State) => World;
  readonly confirmedMoves?: readonly { readonly taskId: string; readonly nodeId: string }[] | undefined;
}): Command<RebalanceResult> {
  return (state, { nowMs }) => {
    const { moves, skippedServices } = planRebalance(input.worldOf(state), nowMs);
    const views = moves.map((move) => toMoveView(state, move));
    const selectedMoves = input.confirmedMoves === undefined ? views : selectConfirmed(views, input.confirmedMoves);
    const changeSet = new ChangeSet();
    for (const [serviceId, serviceMoves] of Map.groupBy(selectedMoves, (move) => move.serviceId)) {
      const service = state.service.get(serviceId);
      if (service !== undefined) saveMoves(changeSet, state, service, serviceMoves, "");
    }
    const result = {
      moves: selectedMoves,
      stays: skippedServices.map(({ service, reason }) => ({ service: service.name, reason })),
    };
    return changeSet.finish(result);
  };
}

/**
 * Spreads out one service whose tasks all run on one node. `reason` appears in the event. The moves get the flag
 * `isExclusive`, so each waits until no other task of the service is changing. The result is false if nothing moves,
 * for example because the tasks have already moved.
 */
export function spreadServiceTasks(
  world: World,
  nowMs: number,
  id: ServiceId,
  reason: string,
): CommandOutcome<boolean> {
  const { state } = world;
  const service = state.service.get(id);
  const { moves } = planRebalance(world, nowMs, id);
  if (service === undefined || service.moves !== undefined || moves.length === 0) return unchanged(false);
  const changeSet = new ChangeSet();
  const views = moves.map((move) => toMoveView(state, move));
  saveMoves(changeSet, state, service, views, `${reason}: `, { isExclusive: true });
  return changeSet.finish(true);
}

function toMoveView(state: State, { task, nodeId, reason }: RebalancePlan["moves"][number]): MoveView {
  const service = state.service.get(task.serviceId);
  return {
    service: service?.name ?? task.serviceId,
    serviceId: task.serviceId,
    task: taskName(task, state),
    taskId: task.id,
    from: state.node.get(task.nodeId ?? "")?.name ?? "",
    to: state.node.get(nodeId)?.name ?? nodeId,
    nodeId,
    why: reason,
  };
}

function selectConfirmed(
  views: readonly MoveView[],
  confirmedMoves: readonly { readonly taskId: string; readonly nodeId: string }[],
): readonly MoveView[] {
  return confirmedMoves.map(({ taskId, nodeId }) => {
    const view = views.find((move) => move.taskId === taskId && move.nodeId === nodeId);
    if (view === undefined)
      throw new DavitError("out_of_sequence", "cannot rebalance: the plan has changed since it was shown", {
        hint: "look at the plan again: `davit rebalance --dry-run`",
      });
    return view;
  });
}

function saveMoves(
  changeSet: ChangeSet,
  state: State,
  service: Service,
  views: readonly MoveView[],
  messagePrefix: string,
  options: Pick<Move, "isExclusive"> = {},
): void {
  const ended = [...state.task.values()].filter(
    ({ serviceId, desired }) => serviceId === service.id && desired !== "running",
  );
  const moves = views.map(({ taskId, nodeId }): Move => {
    const earlierTaskIds = ended.filter(({ replaces }) => replaces === taskId).map(({ id }) => id);
    return {
      taskId: asId(taskId),
      nodeId: asId(nodeId),
      ...options,
      ...(earlierTaskIds.length > 0 && { earlierTaskIds }),
    };
  });
  const next = changeSet.replace("service", service, { ...service, moves });
  const summary = views.map(({ task, from, to }) => `${task} from ${from} to ${to}`).join(", ");
  changeSet.addEvent(standardEvent("service.rebalancing", next, `${messagePrefix}${summary}`));
}
