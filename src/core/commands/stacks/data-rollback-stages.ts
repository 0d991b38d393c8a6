// Takes a rollback of data from one stage to the next. Once the services have their earlier versions there is no way
// back, so that no task ever runs on a mixture: the stack stays stopped until all of its data is exchanged. Pure.

import { DavitError } from "../../base/errors.ts";
import { formatUtcMinute } from "../../base/format-time.ts";
import { optionalField } from "../../base/optional-field.ts";
import { dataRollbackOf, dataRollbacksOf, forbidsTasks, isUnfinished } from "../../facts/cluster/data-rollbacks.ts";
import { deploymentsOf, servicesOfStack } from "../../facts/cluster/deployments.ts";
import { describeItem } from "../../facts/cluster/rebuild.ts";
import { type PlacedBackup, updateBackupsOf } from "../../facts/cluster/update-backups.ts";
import { MAX_ROLLBACK_WAIT_MS } from "../../facts/services/dependencies.ts";
import { taskName } from "../../facts/services/tasks.ts";
import { currentHistoryOf, historyChanges } from "../../facts/stacks/deployment-history.ts";
import { pendingMigrationsOf } from "../../facts/stacks/restore-migrations.ts";
import { remainingTasks } from "../../facts/stacks/stop-order.ts";
import { volumeBlockReason } from "../../facts/volumes/blocked-volumes.ts";
import { dataNodesOf, pinOf } from "../../facts/volumes/copies.ts";
import { transferOf } from "../../facts/volumes/volume-transfers.ts";
import type { DataRollback, RollbackItem } from "../../model/cluster/data-rollback.ts";
import { stateAfter } from "../../model/draft-state.ts";
import { replaceList } from "../../model/lists.ts";
import type { Change } from "../../model/records.ts";
import { desiredReplicas, isRunSkipped } from "../../model/scale.ts";
import { isJobMode } from "../../model/services/service-spec.ts";
import { type State, versionKey, type World } from "../../model/world.ts";
import { nodeObstacle, type Obstacle } from "../backups/cluster-run-plan.ts";
import { imagesFor, type NodeImage } from "../backups/new-code.ts";
import {
  type CommandContext,
  type CommandOutcome,
  eventOf,
  outcomeOf,
  unchanged,
  type Update,
} from "../base/command.ts";
import { changeCodeForRestore, halfUpdatedService } from "./restore-code.ts";
import { returnWithData } from "./rollback-stack.ts";

/** Also drops the records of stacks that are gone. */
export function putRollback(state: State, rollback: DataRollback): readonly Change[] {
  const others = dataRollbacksOf(state).filter(
    (one) => one.stack !== rollback.stack && (isUnfinished(one) || servicesOfStack(state, one.stack).length > 0),
  );
  return replaceList(state, "dataRollback", [...others, rollback]);
}

/** Changes the rollback only if it is still in the stage in which the caller has seen it. */
export function updateRollback(
  seen: DataRollback,
  change: (rollback: DataRollback, state: State) => CommandOutcome<void> | undefined,
): Update {
  return (state) => {
    const rollback = dataRollbackOf(state, seen.stack);
    const isSame = rollback?.id === seen.id && rollback.stage === seen.stage;
    return (isSame ? change(rollback, state) : undefined) ?? unchanged(undefined);
  };
}

/** Returns why the stack must not be stopped now. */
export function findObstacle(world: World, rollback: DataRollback): Obstacle | undefined {
  const { state } = world;
  const { stack, deployment, items, restore } = rollback;
  if (
    currentHistoryOf(state, stack).at(-1)?.number !== deployment ||
    (restore ?? backupOf(state, rollback)) === undefined
  )
    return { kind: "fail", reason: `${stack} was changed meanwhile` };
  const mixed = restore && halfUpdatedService(state, stack);
  if (mixed !== undefined)
    return {
      kind: "fail",
      reason: `the update of ${mixed.name} has not ended: wait for it, or run \`davit stack rollback ${stack}\``,
    };
  const taskNodes = remainingTasks(state, rollback).flatMap(({ nodeId }) => state.node.get(nodeId ?? "") ?? []);
  const obstacles = [
    ...items.flatMap((item) => itemObstacle(world, item) ?? []),
    ...taskNodes.flatMap(({ id, name }): readonly Obstacle[] =>
      world.presence.get(id) === "ready" ? [] : [{ kind: "wait", reason: `${name} does not answer` }],
    ),
  ];
  return obstacles.find(({ kind }) => kind === "fail") ?? obstacles[0];
}

function itemObstacle(world: World, item: RollbackItem): Obstacle | undefined {
  const { state } = world;
  const [node, volume] = [state.node.get(item.nodeId), state.volume.get(item.volumeId ?? "")];
  const fail = (reason: string): Obstacle => ({ kind: "fail", reason });
  if (node === undefined || isGivenUp(state, item)) return fail(`${describeItem(item)} is no longer on ${item.node}`);
  if (node.availability !== "active")
    return fail(
      `${node.name} takes no new tasks, so the services could not start again: run \`davit node activate ${node.name}\``,
    );
  if (volume === undefined) return nodeObstacle(world, node);
  if (transferOf(state, volume.id) !== undefined || state.volumeBackup.get(volume.id)?.run?.kind === "restore")
    return fail(`${volume.name} is being moved or restored`);
  const blocked = volumeBlockReason(state, volume);
  return blocked === undefined ? nodeObstacle(world, node) : fail(`${volume.name}: ${blocked.reason}`);
}

/** Whether a user has removed the data or its node, or has given the volume other data on another node. */
export function isGivenUp(state: State, { nodeId, volumeId }: RollbackItem): boolean {
  if (!state.node.has(nodeId)) return true;
  return (
    volumeId !== undefined && !(state.volume.has(volumeId) && dataNodesOf(pinOf(state, volumeId)).includes(nodeId))
  );
}

function backupOf(state: State, { stack, backupId }: DataRollback): PlacedBackup | undefined {
  return updateBackupsOf(deploymentsOf(state, stack)).find(({ id }) => id === backupId);
}

/** Returns the images that the nodes must have before anything stops. */
export function imagesToFetch(state: State, rollback: DataRollback): readonly NodeImage[] {
  return (backupOf(state, rollback)?.deployment.services ?? []).flatMap(({ id, version, returnedTo = version }) => {
    const stored = state.serviceVersion.get(versionKey(id, returnedTo));
    return stored === undefined || state.service.get(id)?.version === returnedTo
      ? []
      : imagesFor(state, { id }, stored);
  });
}

function inStage(rollback: DataRollback, stage: DataRollback["stage"], nowMs: number): DataRollback {
  const { failure: _failure, ...rest } = rollback;
  return { ...rest, stage, stageSinceMs: nowMs };
}

export function failRollback(seen: DataRollback, failure: string, nowMs: number): Update {
  return updateRollback(seen, (rollback, state) => {
    const { stack } = rollback;
    const message = `the data of ${stack} was not ${rollback.restore === undefined ? "rolled back" : "restored"}, and nothing was changed: ${failure}`;
    return outcomeOf(undefined, putRollback(state, { ...inStage(rollback, "failed", nowMs), failure }), [
      eventOf("stack.data_rollback_failed", { id: stack, name: stack }, message),
    ]);
  });
}

/** Gives the services their earlier versions, and forbids their tasks, in one commit. Throws `conflict` or `unavailable`. */
export function beginStop(seen: DataRollback, worldOf: (state: State) => World, context: CommandContext): Update {
  return updateRollback(seen, (rollback, state) => {
    const { stack, createdBy, person, items } = rollback;
    const [obstacle, backup] = [findObstacle(worldOf(state), rollback), backupOf(state, rollback)];
    if (obstacle !== undefined)
      throw new DavitError(obstacle.kind === "wait" ? "unavailable" : "conflict", obstacle.reason);
    const stopping: DataRollback = {
      ...inStage(rollback, "stopping", context.nowMs),
      items: items.map((item) => ({ ...item, state: "staged" })),
    };
    if (backup === undefined) {
      const code = changeCodeForRestore(state, context.nowMs, rollback);
      return { ...code, changes: [...code.changes, ...putRollback(state, stopping)] };
    }
    const code = returnWithData(state, { ...context, ...optionalField("actor", createdBy), person }, backup.deployment);
    const after = stateAfter(state, code.changes);
    const stored = deploymentsOf(after, stack);
    const history = stored.map((one) =>
      one.backups === undefined
        ? one
        : { ...one, backups: one.backups.map((each) => ({ ...each, isUndone: true as const })) },
    );
    const next: DataRollback = {
      ...stopping,
      deployment: stored.at(-1)?.number ?? 0,
      removedServiceIds: servicesOfStack(state, stack).flatMap(({ id }) => (after.service.has(id) ? [] : id)),
    };
    const changes = [...code.changes, ...historyChanges(stored, history), ...putRollback(after, next)];
    return { ...code, changes, result: undefined };
  });
}

/** Returns the update that ends the present stage, if its work is done. `preparing` ends with `beginStop`. */
export function nextStage(seen: DataRollback, worldOf: (state: State) => World, nowMs: number): Update {
  return updateRollback(seen, (rollback, state) => {
    const { stack, stage, items, backupAtMs } = rollback;
    const moveTo = (next: DataRollback["stage"]): readonly Change[] =>
      putRollback(state, inStage(rollback, next, nowMs));
    if (stage === "stopping")
      return remainingTasks(state, rollback).length === 0 ? outcomeOf(undefined, moveTo("swapping")) : undefined;
    if (stage === "starting") {
      if (pendingMigrationsOf(worldOf(state), rollback).length > 0) return undefined;
      // The clock may have been set back.
      const isOver = Math.abs(nowMs - rollback.stageSinceMs) >= MAX_ROLLBACK_WAIT_MS;
      return isOver || haveAllStarted(state, stack) ? outcomeOf(undefined, moveTo("done")) : undefined;
    }
    if (stage !== "swapping" || items.some((item) => item.state === "pending" || item.state === "staged"))
      return undefined;
    // A node that was lost during the stop may be back with the newer code.
    if (remainingTasks(state, rollback).length > 0) return undefined;
    const kept = items.flatMap(({ keptAs }) => keptAs ?? []);
    const from = rollback.restore?.from ?? stack;
    const result = from === stack ? "is back at" : `is a copy of ${from} from`;
    const message = `the data of ${stack} ${result} ${formatUtcMinute(backupAtMs)}${kept.length === 0 ? "" : `; the newer data is kept as ${kept.join(", ")}`}`;
    return outcomeOf(undefined, moveTo("starting"), [
      eventOf("stack.data_rolled_back", { id: stack, name: stack }, message),
    ]);
  });
}

function haveAllStarted(state: State, stack: string): boolean {
  const started = new Set(
    state.task.values().flatMap(({ serviceId, desired }) => (desired === "running" ? [serviceId] : [])),
  );
  return servicesOfStack(state, stack).every(
    (service) =>
      started.has(service.id) ||
      service.stopped === true ||
      isJobMode(service.mode) ||
      isRunSkipped(service) ||
      desiredReplicas(service) === 0,
  );
}

/** Says what an unfinished rollback waits for, if that is more than its own work. */
export function waitReasonOf(world: World, rollback: DataRollback): string | undefined {
  const { state, presence } = world;
  const { stage, items, failure } = rollback;
  if (stage === "preparing") return findObstacle(world, rollback)?.reason ?? failure;
  const [task] = forbidsTasks(rollback) ? remainingTasks(state, rollback) : [];
  if (task !== undefined) return `${taskName(task, state)} has not stopped yet`;
  const [migration] = stage === "starting" ? pendingMigrationsOf(world, rollback) : [];
  if (migration !== undefined) return `the migration ${migration.name} has not completed`;
  if (stage !== "swapping") return undefined;
  const open = items.filter((item) => item.state === "pending" || item.state === "staged");
  const away = open.find(({ nodeId }) => presence.get(nodeId) !== "ready");
  if (away !== undefined) return `${away.node}, which has ${away.name}, does not answer`;
  return open.map(({ id }) => state.volumeTransfer.get(id)?.lastError).find((error) => error !== undefined) ?? failure;
}
