// Derives facts about transfers of volume data to a node: which volumes are locked, still in use, or cannot be copied.
// Pure.

import { DavitError } from "../../base/errors.ts";
import type { NodeId, VolumeId } from "../../base/ids.ts";
import type { Node, Task, Volume } from "../../model/records.ts";
import { isJobMode, isNodeLocalVolume, type VolumeSpec } from "../../model/services/service-spec.ts";
import type { VolumeTransfer } from "../../model/volumes/volume-transfer.ts";
import type { State } from "../../model/world.ts";
import { hasReleasedResources } from "../services/tasks.ts";

/** A volume that no task may currently mount on these nodes. */
export type LockedVolume = { readonly volume: string; readonly nodeIds: readonly NodeId[]; readonly reason: string };

/** Returns the volumes that are locked while a transfer puts their data in place. */
export function lockedVolumes({ volumeTransfer, volume, node }: State): readonly LockedVolume[] {
  // Fast path: this runs for every placement, and most clusters have no transfers.
  if (volumeTransfer.size === 0) return [];
  return [...volumeTransfer.values()].flatMap(({ volumeIds, from, to, isLocked }) =>
    isLocked !== true
      ? []
      : volumeIds.flatMap((id) => {
          const name = volume.get(id)?.name;
          if (name === undefined) return [];
          const action = from === undefined ? "gets new data" : `moves to ${node.get(to)?.name ?? "a removed node"}`;
          const nodeIds = from === undefined ? [to] : [from, to];
          return [{ volume: name, nodeIds, reason: `volume ${name} ${action}` }];
        }),
  );
}

/** Returns the transfer that includes this volume. */
export function transferOf({ volumeTransfer }: State, id: VolumeId): VolumeTransfer | undefined {
  return [...volumeTransfer.values()].find(({ volumeIds }) => volumeIds.includes(id));
}

/** Whether davit is moving the task's configuration away from its node. That move stops the task when it is ready. */
export function followsAutomaticMove({ volumeTransfer, volume }: State, { nodeId, volumes }: Task): boolean {
  return volumeTransfer
    .values()
    .some(
      ({ isAutomatic, from, volumeIds }) =>
        isAutomatic === true && from === nodeId && volumeIds.some((id) => volumes.includes(volume.get(id)?.name ?? "")),
    );
}

/** Returns the tasks on the source or target node that may still write to the volumes of a transfer. */
export function tasksUsingTransfer(state: State, { volumeIds, from, to }: VolumeTransfer): readonly Task[] {
  const names = new Set(volumeIds.map((id) => state.volume.get(id)?.name));
  return [...state.task.values()].filter(
    (task) =>
      (task.nodeId === from || task.nodeId === to) &&
      task.nodeId !== undefined &&
      task.volumes.some((name) => names.has(name)) &&
      !hasReleasedResources(state, task) &&
      // A migration that has ended for good is still meant to run.
      state.taskStatus.get(task.id)?.exhausted !== true,
  );
}

/**
 * Returns the names of the jobs that a transfer waits for, because davit does not interrupt a job. A container of
 * `davit run` may last for hours, so a transfer waits for it before the services stop. Other jobs may follow each
 * other without a gap, so only the lock of the volumes can keep their next run from starting.
 */
export function jobsDelayingTransfer(state: State, transfer: VolumeTransfer): readonly string[] {
  const jobs = tasksUsingTransfer(state, transfer)
    .flatMap(({ serviceId }) => state.service.get(serviceId) ?? [])
    .filter(({ mode, oneOffSourceId }) =>
      transfer.isLocked === true ? isJobMode(mode) : oneOffSourceId !== undefined,
    );
  return [...new Set(jobs.map(({ name }) => name))].sort();
}

/** The reason shown when a node has no disk space for a moved volume or a volume replica. */
export const NO_SPACE_REASON = "its disk has no space for the data";

/** Returns the reason why davit cannot copy a volume's data, or undefined if it can. */
export function uncopyableReason(volume: VolumeSpec): string | undefined {
  const { driver, driverOpts } = volume;
  if (driver !== "local") return `its driver ${driver} keeps the data`;
  if (!isNodeLocalVolume(volume)) return `it is on a file server that every node can reach`;
  const { device } = driverOpts;
  return device === undefined ? undefined : `it is backed by ${device} on its host`;
}

export function transferInProgressError(prefix: string, state: State, { volumeIds, from }: VolumeTransfer): DavitError {
  const [volume, source] = [state.volume.get(volumeIds[0] ?? ""), state.node.get(from ?? "")];
  const cancelHint =
    volume && source && `; to cancel the move, run \`davit volume move ${volume.name} ${source.name}\``;
  return new DavitError("conflict", `${prefix}: a transfer of its data is in progress`, {
    hint: `see \`davit volume ls\`${cancelHint ?? ""}`,
  });
}

/**
 * Throws `conflict` while the volume is restored. A move or an import would use the same staging (temporary) volume, or
 * change the node that has the data, and either makes the restore fail. `nodeId` limits the check to one node.
 */
export function checkNoRestore(
  { volumeBackup }: State,
  { id, name }: Volume,
  errorPrefix: string,
  nodeId?: NodeId,
): void {
  const { run } = volumeBackup.get(id) ?? {};
  if (run?.kind !== "restore" || (nodeId !== undefined && run.nodeId !== nodeId)) return;
  throw new DavitError("conflict", `${errorPrefix}: a restore of ${name} is in progress`, {
    hint: restoreInProgressHint(name),
  });
}

export function restoreInProgressHint(volume: string): string {
  return `wait until it finishes: \`davit volume inspect ${volume}\`. To cancel it: \`davit volume restore ${volume} --cancel\``;
}

/** Throws `conflict` if new data would stop tasks on a paused node, where their successors could not start. */
export function checkNotPaused(
  state: State,
  { volume, node }: { readonly volume: Volume; readonly node: Node },
  prefix: string,
): void {
  if (node.availability !== "pause") return;
  const isInUse = state.task
    .values()
    .some(
      ({ nodeId, desired, volumes }) => nodeId === node.id && desired === "running" && volumes.includes(volume.name),
    );
  if (isInUse)
    throw new DavitError(
      "conflict",
      `${prefix}: ${node.name} is paused, so the volume's services could not start again`,
      {
        hint: `first scale those services to 0, or run \`davit node activate ${node.name}\``,
      },
    );
}
