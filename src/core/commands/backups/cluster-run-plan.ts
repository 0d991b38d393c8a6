// Decides what a run of the cluster's backup does next: which stack has its turn, what it saves, and which node writes
// the index. Pure.

import { type ClusterData, clusterDataOf, lastingServices, stackOf } from "../../backups/cluster/data.ts";
import { entriesOf, findSaved } from "../../backups/cluster/entries.ts";
import { byName } from "../../base/compare.ts";
import { dataRollbackOf, forbidsTasks } from "../../facts/cluster/data-rollbacks.ts";
import { describeItem, rebuildOf } from "../../facts/cluster/rebuild.ts";
import { mainSiteNodes } from "../../facts/nodes/sites.ts";
import { currentRolloutOf, isInProgress, isPaused, lastGoodVersion } from "../../facts/services/rollouts.ts";
import { volumeBlockReason } from "../../facts/volumes/blocked-volumes.ts";
import { isDataMissing, pinOf } from "../../facts/volumes/copies.ts";
import { transferOf } from "../../facts/volumes/volume-transfers.ts";
import type { ClusterBackup, StackEntry } from "../../model/cluster/cluster-backup.ts";
import { hasOutdatedAgent } from "../../model/features.ts";
import type { Node, Service } from "../../model/records.ts";
import type { StoredImage } from "../../model/services/image.ts";
import { parseRepository } from "../../model/volumes/backup-repository.ts";
import { type State, versionKey, type World } from "../../model/world.ts";
import { imageUses } from "../images/images.ts";

/** Most deployments and moves end sooner, and the other stacks wait for the index meanwhile. */
export const MAX_WAIT_MS = 600_000;

/** Each restic needs about 100 MB of memory, and a connection to the repository. */
export const RESTICS_PER_NODE = 3;
/** The backup of such a stack mostly waits for restic to start. Its copies take little space, and its pause is short. */
const MAX_SMALL_STACK_BYTES = 64 * 1024 * 1024;

export type Obstacle = { readonly kind: "wait" | "fail"; readonly reason: string };

export type PlannedData = ClusterData & { readonly holder: Node; readonly generation?: string | undefined };

export type StackPlan = Pick<StackEntry, "versions"> & {
  readonly kind: "proceed";
  readonly stack: string;
  readonly data: readonly PlannedData[];
  readonly warnings: readonly string[];
};

/** Returns the data to save by stack, also for the stacks without any. */
export function dataByStack(state: State, backup: ClusterBackup): ReadonlyMap<string, readonly ClusterData[]> {
  const data = clusterDataOf(state, backup).filter(({ leftOut }) => leftOut === undefined);
  const services = lastingServices(state).filter(({ expiresAtMs }) => expiresAtMs === undefined);
  const stacks = [...new Set([...services.map(stackOf), ...data.map(({ stack }) => stack)])].sort();
  return new Map(stacks.map((stack) => [stack, data.filter((one) => one.stack === stack)]));
}

/** `mayWait` is false once the stack has waited for `MAX_WAIT_MS`. */
export function planStack(
  world: World,
  stack: string,
  stackData: readonly ClusterData[],
  mayWait: boolean,
): StackPlan | Obstacle {
  const { state } = world;
  const absent = rebuildOf(state)?.items.find(
    (item) => item.stacks.includes(stack) && (item.state === "pending" || item.state === "occupied"),
  );
  const obstacles = [
    ...(absent === undefined ? [] : [fail(`${describeItem(absent)} is not back from the backup yet`)]),
    ...(forbidsTasks(dataRollbackOf(state, stack)) ? [wait("its data is being rolled back")] : []),
    ...stackData.flatMap((data) => dataObstacle(world, data) ?? []),
  ];
  const obstacle = obstacles.find(({ kind }) => kind === "fail") ?? obstacles[0];
  if (obstacle !== undefined) return mayWait ? obstacle : fail(obstacle.reason);
  const services = lastingServices(state).filter((service) => stackOf(service) === stack);
  const updates = services.flatMap((service) => {
    const rollout = currentRolloutOf(state, service);
    const isUpdate = stackData.length > 0 && rollout?.fromVersion !== undefined && isInProgress(rollout);
    return isUpdate ? { name: service.name, isPaused: isPaused(rollout) } : [];
  });
  // A paused update waits for a user, so it would delay every run.
  const running = updates.find((update) => !update.isPaused);
  if (running !== undefined && mayWait) return wait(`${running.name} is being updated`);
  return {
    kind: "proceed",
    stack,
    versions: services.map(({ id, version }) => ({ id, version })),
    data: stackData.flatMap((data) => {
      const holder = state.node.get(data.nodeId ?? "");
      const generation = data.volume && pinOf(state, data.volume.id).lineage?.generation;
      return holder === undefined ? [] : { ...data, holder, generation };
    }),
    warnings: updates.map(({ name }) => `${name} was being updated, so a rebuild may run its old or its new version`),
  };
}

/**
 * Whether these stacks may be backed up at the same time. All must have been small in their last backup, and run no
 * commands. Together they need no more restics than one stack may use on one node.
 */
export function mayRunTogether(
  backup: Pick<ClusterBackup, "stacks">,
  plans: readonly Pick<StackPlan, "data">[],
): boolean {
  const isSmall = ({ data }: Pick<StackPlan, "data">): boolean =>
    data.every(({ volume }) => volume?.backup?.before === undefined && volume?.backup?.after === undefined) &&
    data.reduce((sum, one) => sum + (findSaved(backup, one)?.diskBytes ?? Infinity), 0) <= MAX_SMALL_STACK_BYTES;
  const restics = plans.reduce((sum, { data }) => sum + Math.max(1, data.length), 0);
  return restics <= RESTICS_PER_NODE && plans.every(isSmall);
}

function dataObstacle(world: World, { name, node, nodeId, volume }: ClusterData): Obstacle | undefined {
  const { state } = world;
  const holder = state.node.get(nodeId ?? "");
  if (holder === undefined) return fail(`${name} is on ${node === "" ? "a node" : node}, which was removed`);
  const obstacle = nodeObstacle(world, holder);
  if (obstacle !== undefined || volume === undefined) return obstacle;
  if (isDataMissing(pinOf(state, volume.id))) return fail(`the data of ${name} is gone from ${node}`);
  const blockReason = volumeBlockReason(state, volume);
  if (blockReason !== undefined) return wait(`${name}: ${blockReason.reason}`);
  // Until a move locks its volumes, their data is still the current one.
  const isReplaced =
    transferOf(state, volume.id)?.isLocked === true || state.volumeBackup.get(volume.id)?.run?.kind === "restore";
  return isReplaced ? wait(`${name} is being moved or restored`) : undefined;
}

export function nodeObstacle({ state, presence }: World, { id, name }: Node): Obstacle | undefined {
  if (presence.get(id) === "lost") return fail(`${name} is lost`);
  if (presence.get(id) !== "ready") return wait(`${name} does not answer`);
  return hasOutdatedAgent(state, id) ? fail(`the agent of ${name} is too old: run \`davit upgrade\``) : undefined;
}

/**
 * Chooses the node that lists the repository, and that stores and fetches the coordinator's files. These use the
 * operation's streams, which a repository on another node would need for itself.
 */
export function chooseIndexNode(
  world: World,
  repositoryText: string,
): { readonly kind: "proceed"; readonly node: Node } | Obstacle {
  const repository = parseRepository(repositoryText);
  const nodes = mainSiteNodes(world.state)
    .filter(({ name }) => repository?.kind !== "node" || name === repository.node)
    .toSorted(byName);
  const node = nodes.find((one) => nodeObstacle(world, one) === undefined);
  if (node !== undefined) return { kind: "proceed", node };
  const obstacles = nodes.flatMap((one) => nodeObstacle(world, one) ?? []);
  const none =
    repository?.kind === "node" ? `${repository.node} is no node of the main site` : "the cluster has no node";
  return obstacles.find(({ kind }) => kind === "wait") ?? obstacles[0] ?? fail(none);
}

/** Says which node the backup of the stack needs, and does not have now. */
export function findAbsentNode(world: World, stack: string, backup: ClusterBackup): string | undefined {
  const index = chooseIndexNode(world, backup.repository);
  if (index.kind !== "proceed") return index.reason;
  const holders = (dataByStack(world.state, backup).get(stack) ?? []).flatMap(
    ({ nodeId }) => world.state.node.get(nodeId ?? "") ?? [],
  );
  return holders.flatMap((node) => nodeObstacle(world, node) ?? [])[0]?.reason;
}

/** Whether the files that were read are still the stack's data, and these versions have run on them. */
export function isStillValid(plan: StackPlan, now: StackPlan | Obstacle): boolean {
  if (plan.data.length === 0) return true;
  if (now.kind !== "proceed" || JSON.stringify(now.versions) !== JSON.stringify(plan.versions)) return false;
  return plan.data.every(({ source, nodeId, generation }) =>
    now.data.some(
      (one) => one.source === source && one.nodeId === nodeId && (generation ?? one.generation) === one.generation,
    ),
  );
}

/** Returns the versions that a new task may get. Until an update has ended, the planner also uses earlier ones. */
export function versionsForNewTasks(state: State, service: Service): StackEntry["versions"] {
  const { id } = service;
  const rollout = currentRolloutOf(state, service);
  if (rollout === undefined || !isInProgress(rollout)) return [{ id, version: service.version }];
  const tasks = [...state.task.values()].filter(({ serviceId, desired }) => serviceId === id && desired === "running");
  const good = lastGoodVersion(service, (version) => state.serviceVersion.get(versionKey(id, version)), rollout);
  const numbers = [service.version, (good ?? service).version, ...tasks.map(({ specVersion }) => specVersion)];
  return [...new Set([...numbers, rollout.fromVersion ?? service.version])].map((version) => ({ id, version }));
}

/** Returns the stored images and folders that the services need after a rebuild. */
export function imagesToSave(state: State, backup: Pick<ClusterBackup, "stacks">): readonly StoredImage[] {
  const versions = [
    ...lastingServices(state).flatMap((service) => versionsForNewTasks(state, service)),
    ...entriesOf(backup).flatMap((entry) => entry.versions),
  ];
  const keys = new Set(versions.map(({ id, version }) => versionKey(id, version)));
  const references = new Set(
    imageUses(state).flatMap(({ reference, version }) => (keys.has(version.id) ? reference : [])),
  );
  const images = [...state.image.values()].filter(({ reference }) => references.has(reference));
  return [...new Map(images.map((image) => [image.reference, image])).values()];
}

function wait(reason: string): Obstacle {
  return { kind: "wait", reason };
}

function fail(reason: string): Obstacle {
  return { kind: "fail", reason };
}
