// Lets volumes that have only sent files follow their services, when these cannot stay on their node. From a node that
// answers they move like data, because a task may still write as it stops. Otherwise the new node gets the sent files,
// unless a task may have written unseen. The scheduler runs this before each plan, so that a drain or a shutdown waits
// for the move. Pure.

import { byName } from "../../base/compare.ts";
import { type IdSource, type NodeId, idSourceFrom } from "../../base/ids.ts";
import { findUnmetConstraint } from "../../facts/nodes/node-constraints.ts";
import { engineDownCondition, nodeName } from "../../facts/nodes/nodes.ts";
import { pollIntervalMsOf } from "../../facts/nodes/sites.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { isCompleted, isDownDuringEngineOutage, templateOf } from "../../facts/services/tasks.ts";
import { copyOn, nodesWith, pinOf } from "../../facts/volumes/copies.ts";
import { volumeNames } from "../../facts/volumes/per-replica-volumes.ts";
import { isConfiguration } from "../../facts/volumes/sent-files.ts";
import { dataOf } from "../../facts/volumes/task-data.ts";
import { OLD_COPY_REASON, oldDataNodesOf } from "../../facts/volumes/volume-replicas.ts";
import { transferOf } from "../../facts/volumes/volume-transfers.ts";
import { DraftState } from "../../model/draft-state.ts";
import { hasOutdatedAgent } from "../../model/features.ts";
import type { Change, EventDraft, Task, Volume } from "../../model/records.ts";
import type { State, World } from "../../model/world.ts";
import { ClusterUsage } from "../../place/cluster-usage.ts";
import { unavailabilityOf } from "../../place/place.ts";
import { stackElsewhereReason, stackPlaceOf } from "../../place/stack-node.ts";
import { bestNodeFor, partnerProblem } from "../../place/volume-move.ts";
import { ClusterView } from "../../plan/view/cluster-view.ts";
import { type ConfigurationGroup, configurationGroupOf } from "../../volumes/configuration-groups.ts";
import { putPin } from "../../volumes/copy-list.ts";
import { makeCurrent } from "../../volumes/make-current.ts";
import { observe } from "../../volumes/observe.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type CommandOutcome, eventOf, outcomeOf } from "../base/command.ts";
import { keepCompleted } from "./completed-services.ts";
import { stopTasksOnOtherNodes } from "./volumes.ts";

/** Each attempt may stop the services, so a move that has failed is not repeated at once. */
const MOVE_RETRY_MS = 120_000;
/** How long before the loss of its node a volume must have been checked. Large folders are checked every 30 s. */
const MAX_UNCHECKED_MS = 60_000;

type Relocation = {
  readonly changes: readonly Change[];
  readonly events: readonly EventDraft[];
  readonly wakeAtMs: number | undefined;
};

/** `view` keeps the time at which a wait ends. `tasks` are meant to run with the group's volumes. */
type Input = {
  readonly world: World;
  readonly view: ClusterView;
  readonly newId: IdSource;
  readonly group: ConfigurationGroup;
  readonly tasks: readonly Task[];
};

export function relocateConfiguration(before: World, nowMs: number, newId: IdSource): Relocation {
  const candidates = findCandidates(before);
  if (candidates.length === 0) return { changes: [], events: [], wakeAtMs: undefined };
  const [view, draft, seen] = [new ClusterView(before, nowMs), new DraftState(before.state), new Set<Volume>()];
  const outcomes = candidates.flatMap((volume) => {
    const { state } = draft;
    const group = seen.has(volume) ? undefined : configurationGroupOf(state, volume);
    if (group === undefined || group.volumes.some(({ id }) => transferOf(state, id) !== undefined)) return [];
    for (const member of group.volumes) seen.add(member);
    const outcome = relocate({ world: { ...before, state }, view, newId, group, tasks: tasksOf(state, group) });
    draft.apply(outcome?.changes ?? []);
    return outcome ?? [];
  });
  return {
    changes: outcomes.flatMap(({ changes }) => changes),
    events: outcomes.flatMap(({ events }) => events),
    wakeAtMs: view.wakeAtMs,
  };
}

/** Whether the configuration that these tasks wait for is moving to another node, or the next plans will send it there. */
export function isRelocating(world: World, tasks: readonly Task[]): boolean {
  const { state } = world;
  const names = new Set(tasks.flatMap((task) => volumesOf(state, task)));
  const ids = [...state.volume.values()].flatMap((volume) =>
    names.has(volume.name) && isConfiguration(state, volume) ? volume.id : [],
  );
  if (ids.length === 0) return false;
  if (ids.some((id) => transferOf(state, id)?.isAutomatic === true)) return true;
  // At the time 0, a move that has failed counts as due.
  const { changes } = relocateConfiguration(world, 0, idSourceFrom("preview"));
  return changes.some((change) => change.kind === "volumePin" && change.op === "put" && ids.includes(change.record.id));
}

/** This runs before every plan, so it first picks the few volumes with an unavailable node or a waiting task. */
function findCandidates(world: World): readonly Volume[] {
  const { state } = world;
  const volumes = [...state.volume.values()].filter((volume) => isConfiguration(state, volume));
  if (volumes.length === 0) return [];
  const waiting = state.task.values().filter(({ nodeId, desired }) => nodeId === undefined && desired === "running");
  const awaitedNames = new Set(waiting.flatMap((task) => volumesOf(state, task)));
  const isUnavailable = (id: NodeId): boolean => {
    const node = state.node.get(id);
    return node === undefined || unavailabilityOf(world, node) !== undefined || world.shuttingDown?.has(id) === true;
  };
  return volumes
    .filter(({ id, name }) => awaitedNames.has(name) || nodesWith(pinOf(state, id), "current").some(isUnavailable))
    .sort(byName);
}

function volumesOf(state: State, task: Task): readonly string[] {
  const template = templateOf(state, task);
  return template === undefined ? [] : volumeNames(template, task.slot);
}

function tasksOf(state: State, { volumes }: ConfigurationGroup): readonly Task[] {
  return [...state.task.values()]
    .filter((task) => task.desired === "running" && !isCompleted(state, task))
    .filter((task) => volumesOf(state, task).some((name) => volumes.some((volume) => volume.name === name)));
}

function relocate(input: Input): CommandOutcome<void> | undefined {
  const act = mustFailOver(input) ? failOverUnlessWritten : mustMove(input) ? startMove : undefined;
  const nodeId = act && chooseNode(input);
  return nodeId === undefined ? undefined : act?.(input, nodeId);
}

/** The delays are those of tasks without a volume. */
function mustFailOver({ world, view, group: { nodeId, services }, tasks }: Input): boolean {
  const node = world.state.node.get(nodeId);
  if (tasks.length === 0) return false;
  if (node === undefined || node.confirmedDeadAtMs !== undefined) return true;
  // An outdated agent may report no writes.
  if (world.failoverSuspended || hasOutdatedAgent(world.state, nodeId)) return false;
  const delayMs = Math.max(...services.map((service) => specOf(world.state, service).replaceAfterMs ?? 0));
  const areAllDown = tasks.every((task) => task.nodeId === undefined || isDownDuringEngineOutage(world, task));
  return view.isUnresponsiveFor(nodeId, delayMs) || (areAllDown && view.hasEngineBeenDownTooLong(nodeId, delayMs));
}

function mustMove({ world, view, group, tasks }: Input): boolean {
  const { state } = world;
  const { nodeId, volumes } = group;
  if (world.presence.get(nodeId) !== "ready" || engineDownCondition(state, nodeId) !== undefined) return false;
  const { availability } = state.node.get(nodeId) ?? {};
  const isWaiting = tasks.some((task) => task.nodeId === undefined);
  const mustLeave =
    availability === "drain" ||
    (tasks.length > 0 && world.shuttingDown?.has(nodeId) === true) ||
    (isWaiting && (availability === "pause" || findObstacle(world, group, nodeId) !== undefined));
  const attemptsMs = volumes.flatMap(({ id }) => pinOf(state, id).lastMoveAttemptAtMs ?? []);
  return mustLeave && attemptsMs.every((atMs) => atMs > view.nowMs || view.isDue(atMs + MOVE_RETRY_MS));
}

/** A lack of room is no obstacle here: the group's own tasks may cause it, and would do so on the next node too. */
function findObstacle(world: World, { volumes, services }: ConfigurationGroup, nodeId: NodeId): string | undefined {
  const { state } = world;
  const [node, status] = [state.node.get(nodeId), state.nodeStatus.get(nodeId)];
  const hindered = services.find(
    (service) =>
      (node && findUnmetConstraint(specOf(state, service).template.placement, node, status)) !== undefined ||
      dataOf(state, service).some((data) => data.isAwaited && data.nodeId !== nodeId),
  );
  if (hindered !== undefined) return `${hindered.name} cannot run there`;
  return partnerProblem(world, volumes, nodeId) ?? sleepingStackProblem(world, services, nodeId);
}

function sleepingStackProblem(
  world: World,
  services: ConfigurationGroup["services"],
  nodeId: NodeId,
): string | undefined {
  const { state } = world;
  const service = services.find((one) => specOf(state, one).template.sleepsWithStack);
  if (service === undefined) return undefined;
  const task = { serviceId: service.id, template: specOf(state, service).template };
  return stackElsewhereReason(state, stackPlaceOf(world, new ClusterUsage(state, false), task), nodeId);
}

function chooseNode({ world, view, group }: Input): NodeId | undefined {
  const oldNodeIds = group.volumes.flatMap((volume) => oldDataNodesOf(world.state, volume));
  const volumeIds = group.volumes.map(({ id }) => id);
  const best = bestNodeFor(world, view.nowMs, volumeIds, group.nodeId, (id) => {
    return oldNodeIds.includes(id) ? OLD_COPY_REASON : findObstacle(world, group, id);
  });
  return "nodeId" in best ? best.nodeId : undefined;
}

/** A volume whose content is unknown counts as data, until its node is back and has checked it. */
function failOverUnlessWritten(input: Input, to: NodeId): CommandOutcome<void> | undefined {
  const { state, presence } = input.world;
  const { nodeId, volumes } = input.group;
  const doubts = volumes.flatMap((volume) => {
    const reason = unseenWritesReason(input.world, volume, nodeId);
    return reason === undefined ? [] : { volume, reason };
  });
  if (doubts.length === 0) return failOver(input, to);
  // The next check of a node that answers would undo the change.
  if (presence.get(nodeId) === "ready") return undefined;
  const changeSet = new ChangeSet();
  for (const { volume, reason } of doubts) {
    changeSet.addChange(putPin(observe(pinOf(state, volume.id), { kind: "content", nodeId, content: undefined })));
    const message = `a task may have written to '${volume.folder?.path}', because ${reason}. So the services of volume ${volume.name} wait for ${nodeName(state, nodeId)}`;
    changeSet.addEvent(eventOf("volume.written", volume, message));
  }
  return changeSet.finish(undefined);
}

function unseenWritesReason(world: World, { id }: Volume, nodeId: NodeId): string | undefined {
  const [pin, node] = [pinOf(world.state, id), world.state.node.get(nodeId)];
  if (copyOn(pin, nodeId, "current")?.content !== "sent") return undefined;
  if (pin.expectsWrites === true) return "its image declares a VOLUME there";
  if (node === undefined || world.presence.get(nodeId) === "ready") return undefined;
  const uncheckedMs = (world.fileCheckAgeMs?.(id) ?? 0) - world.unresponsiveMs(nodeId);
  return uncheckedMs > pollIntervalMsOf(node, MAX_UNCHECKED_MS)
    ? "davit could not check it shortly before its node was lost"
    : undefined;
}

function failOver({ world: { state }, view, newId, group }: Input, to: NodeId): CommandOutcome<void> {
  const changeSet = new ChangeSet();
  keepCompleted(state, changeSet, group.volumes);
  for (const volume of group.volumes) {
    changeSet.addChange(putPin(makeCurrent(pinOf(state, volume.id), [to], { kind: "resent", generation: newId() })));
    stopTasksOnOtherNodes(state, changeSet, volume, to, view.nowMs);
    const message = `volume ${volume.name} fails over from ${nodeName(state, group.nodeId)} to ${nodeName(state, to)}, with the deployed files of '${volume.folder?.path}'`;
    changeSet.addEvent(eventOf("volume.failed_over", volume, message));
  }
  return changeSet.finish(undefined);
}

function startMove({ world: { state }, view: { nowMs }, newId, group }: Input, to: NodeId): CommandOutcome<void> {
  const { nodeId: from, volumes } = group;
  const volumeIds = volumes.map(({ id }) => id);
  const changes: readonly Change[] = [
    {
      op: "put",
      kind: "volumeTransfer",
      record: { id: newId(), volumeIds, from, to, startedAtMs: nowMs, isAutomatic: true },
    },
    ...volumeIds.map((id) => putPin({ ...pinOf(state, id), lastMoveAttemptAtMs: nowMs })),
  ];
  const way = `follows its services from ${nodeName(state, from)} to ${nodeName(state, to)}`;
  const events = volumes.map((volume) => eventOf("volume.moving", volume, `volume ${volume.name} ${way}`));
  return outcomeOf(undefined, changes, events);
}
