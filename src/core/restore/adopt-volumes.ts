// Derives the location of volume data from the running tasks after a restore, because a volume may have been created or
// moved since the backup. No task may start on stale data. Pure.

import { deepEqual } from "../base/canonical.ts";
import type { NodeId } from "../base/ids.ts";
import { ChangeSet } from "../commands/base/change-set.ts";
import { stopTasksOnNodes } from "../commands/volumes/volumes.ts";
import { hasConfinedWriter } from "../facts/access/confined-stacks.ts";
import { nodesWith, pinOf, tiedNodesOf } from "../facts/volumes/copies.ts";
import { fitsOneStack } from "../grants/stack-scope.ts";
import type { TaskAssignment, VolumeAssignment } from "../model/assignments.ts";
import type { Service, Volume } from "../model/records.ts";
import { isNodeLocalVolume } from "../model/services/service-spec.ts";
import { includesGeneration } from "../model/volumes/data-history.ts";
import type { VolumePin } from "../model/volumes/volume-pin.ts";
import { type State, volumeByName } from "../model/world.ts";
import { putPin } from "../volumes/copy-list.ts";
import { makeCurrent } from "../volumes/make-current.ts";
import { observe } from "../volumes/observe.ts";
import type { AdoptionBuilder } from "./draft.ts";
import { declaredVolumeName } from "./reconstruct-container.ts";
import { confinedStacksOf, majorityRoutes, type NodeReports, type ReportedTask } from "./reports.ts";

type DriverSettings = Pick<Volume, "driver" | "driverOpts">;

/**
 * Creates any missing records for the volumes that a service's running tasks mount, and records which nodes hold their
 * data.
 */
export function adoptVolumes(draft: AdoptionBuilder, service: Service, tasks: readonly ReportedTask[]): void {
  const usageByVolume = new Map<
    string,
    { readonly assignment: VolumeAssignment; readonly slot: number; readonly nodeIds: Set<NodeId> }
  >();
  for (const { node, assignment } of tasks)
    for (const volume of assignment.volumes) {
      const usage = usageByVolume.get(volume.name) ?? {
        assignment: volume,
        slot: assignment.slot,
        nodeIds: new Set<NodeId>(),
      };
      usageByVolume.set(volume.name, usage);
      usage.nodeIds.add(node.id);
    }
  for (const { assignment, slot, nodeIds } of usageByVolume.values()) {
    const volume = volumeNamed(draft, assignment.name);
    const record =
      volume === undefined
        ? createVolumeRecord(draft, service, assignment, service.mode.kind === "replicated" ? slot : 0)
        : adoptDriver(draft, volume, assignment);
    if (isNodeLocalVolume(record)) pinVolume(draft, record, nodeIds, service.mode.kind === "global");
  }
  for (const { node, assignment } of tasks)
    for (const volume of assignment.volumes) {
      const { id = "", stack } = volumeNamed(draft, volume.name) ?? {};
      const pin = draft.state.volumePin.get(id);
      if (pin === undefined) continue;
      const isShared = service.mode.kind === "global" || pin.isShared;
      const newest = isShared ? pin : withNewerLineage(pin, volume, stack === service.stack);
      // The backup may not know of the history. The task's next assignment would then let it start on a volume that was
      // deleted and that Docker has created again.
      const next = volume.hadHistory ? observe(newest, { kind: "used", nodeIds: [node.id], hasHistory: true }) : newest;
      if (next !== pin) draft.apply(putPin(next));
    }
}

/**
 * Takes the driver settings from a task if the volume was created again with other ones. They may mount a folder of the
 * node, which a confined token must reach neither in the container nor through the earlier volume's backups.
 */
function adoptDriver(
  draft: AdoptionBuilder,
  volume: Volume,
  { driver, driverOpts, external }: VolumeAssignment,
): Volume {
  if (external || hasSameDriver(volume, { driver, driverOpts })) return volume;
  const { backup, copy: _copy, hasCommandsFromConfinedToken: _origin, ...rest } = volume;
  const record = { ...rest, driver, driverOpts };
  draft.apply({ op: "put", kind: "volume", record });
  for (const kind of ["volumeBackup", "volumeReplica"] as const)
    if (draft.state[kind].has(volume.id)) draft.apply({ op: "delete", kind, id: volume.id });
  const consequence = backup === undefined ? "" : ". It is not backed up until you deploy its stack";
  draft.addNote(`${volume.name} was created again with other driver settings after the backup was made${consequence}`);
  return record;
}

export function hasSameDriver(first: DriverSettings, second: DriverSettings): boolean {
  return first.driver === second.driver && deepEqual(first.driverOpts, second.driverOpts);
}

/**
 * Records the version (generation) of the data that a task was given, if the backup has none or an earlier one. If that
 * data is deleted before all nodes have answered, older data on another node must not count as the newest.
 * The same holds for an unrelated generation if the stack has created its own volume again (`isOwnVolume`). The node
 * would otherwise give the new data the backup's generation, which leftovers of the removed volume can supersede.
 */
function withNewerLineage(pin: VolumePin, { lineage }: VolumeAssignment, isOwnVolume: boolean): VolumePin {
  if (lineage === undefined) return pin;
  const isNewer = pin.lineage === undefined || lineage.supersedes.includes(pin.lineage.generation);
  const isUnrelated = isOwnVolume && !includesGeneration(pin.lineage, lineage.generation);
  return isNewer || isUnrelated ? observe(pin, { kind: "generation", lineage }) : pin;
}

function volumeNamed(draft: AdoptionBuilder, name: string): Volume | undefined {
  return volumeByName(draft.state, name);
}

/**
 * Creates a volume record. A per-replica volume belongs to one replica of a service: for example, `data.2` is the
 * instance of the declared volume `data` for slot 2. If the declared volume has no record, this function creates that
 * record too.
 */
function createVolumeRecord(
  draft: AdoptionBuilder,
  service: Service,
  assignment: VolumeAssignment,
  slot: number,
): Volume {
  const { name, driver, driverOpts, labels, external, checksDriver } = assignment;
  const { stack } = service;
  const declaredName = declaredVolumeName(name, slot);
  if (declaredName !== undefined) {
    const declaredVolume =
      volumeNamed(draft, declaredName) ?? createVolumeRecord(draft, service, { ...assignment, name: declaredName }, 0);
    if (declaredVolume.perReplica !== true)
      draft.apply({ op: "put", kind: "volume", record: { ...declaredVolume, perReplica: true } });
  }
  const record: Volume = {
    id: draft.context.newId<"volume">(),
    index: 1,
    createdAtMs: draft.context.nowMs,
    name,
    ...(!external && ownerOf(name, stack)),
    driver,
    driverOpts,
    labels,
    external,
    ...(checksDriver && { checksDriver }),
    ...(declaredName === undefined ? {} : { replica: { templateName: declaredName, slot } }),
  };
  draft.apply({ op: "put", kind: "volume", record });
  return record;
}

/**
 * A task does not show whether its stack owns a volume or has it from another stack. So the stack gets the volume only if
 * the name says so. Otherwise `davit stack rm --volumes` could delete another stack's data.
 */
function ownerOf(name: string, stack: string | undefined): Pick<Volume, "stack" | "isReconstructed" | "isUnclaimed"> {
  if (stack === undefined) return {};
  return name.startsWith(`${stack}_`) && fitsOneStack(name) ? { stack, isReconstructed: true } : { isUnclaimed: true };
}

/** Makes the copies current that tasks use now. A global service has separate data on each node (`hasDataPerNode`). */
function pinVolume(
  draft: AdoptionBuilder,
  volume: Volume,
  nodesInUse: ReadonlySet<NodeId>,
  hasDataPerNode: boolean,
): void {
  const pin = pinOf(draft.state, volume.id);
  const expectedNodeIds = pin.isShared && !hasDataPerNode ? tiedNodesOf(pin) : nodesWith(pin, "current");
  if ([...nodesInUse].every((id) => expectedNodeIds.includes(id))) return;
  draft.apply(putPin(makeCurrent(pin, [...nodesInUse], { kind: "found", by: hasDataPerNode ? "global" : "tying" })));
  // Stop the tasks on nodes with stale data. Otherwise a node that has not reported since the restore would start the
  // task that the backup assigns to it.
  const stopChanges = new ChangeSet();
  const isNoLongerUsedOn = (id: NodeId): boolean =>
    !hasDataPerNode && expectedNodeIds.includes(id) && !nodesInUse.has(id);
  stopTasksOnNodes(draft.state, stopChanges, volume, isNoLongerUsedOn, draft.context.nowMs);
  draft.apply(...stopChanges.finish(undefined).changes);
}

/**
 * Takes a new volume away from a confined stack if a task of another stack mounts it too. That stack may have created it
 * under this name, and a confined token could delete its data.
 */
export function disownSharedVolumes(draft: AdoptionBuilder, backup: State, reports: NodeReports): void {
  const confinedOnNodes = confinedStacksOf(majorityRoutes(backup, reports));
  const tasks = [...reports.values()].flatMap((report) => report.tasks);
  for (const { stack, isReconstructed: _, ...volume } of draft.state.volume.values()) {
    if (stack === undefined || backup.volume.has(volume.id)) continue;
    if (!confinedOnNodes.includes(stack) && !hasConfinedWriter(backup, stack)) continue;
    const declaredName = volume.replica?.templateName ?? volume.name;
    const mountsVolume = ({ volumes, slot }: TaskAssignment): boolean =>
      volumes.some(({ name }) => (declaredVolumeName(name, slot) ?? name) === declaredName);
    if (tasks.some((task) => task.stack !== stack && mountsVolume(task)))
      draft.apply({ op: "put", kind: "volume", record: { ...volume, isUnclaimed: true } });
  }
}
