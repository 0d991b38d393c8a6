// Turns a checked snapshot of one moment into a backup, by removing its mark as incomplete. That gives it a new ID,
// which restic before 0.18 does not print.

import type { Snapshot } from "#core/model/volumes/volume-backup.ts";
import { INCOMPLETE_TAG, type ResticInput } from "#core/protocol/backup-calls.ts";
import { dataPathOf } from "../base/volume-access.ts";
import { recordLastBackup, recordSnapshotId } from "./known-snapshots.ts";
import type { Restic } from "./restic.ts";
import { cacheSnapshotSize, listSnapshots } from "./snapshots.ts";

export async function confirmSnapshot(restic: Restic, { snapshot }: ResticInput<"confirmSnapshot">): Promise<null> {
  await restic.runOrThrow(["tag", "--remove", INCOMPLETE_TAG, snapshot]);
  return null;
}

export async function recordConfirmedSnapshot(
  restic: Restic,
  { volume, snapshot, bytes, repository }: ResticInput<"recordConfirmedSnapshot">,
): Promise<readonly Snapshot[]> {
  const snapshots = await listSnapshots(restic);
  const confirmed = snapshots.find(({ originalId, isIncomplete }) => originalId === snapshot && isIncomplete !== true);
  if (confirmed === undefined) return snapshots;
  const path = await dataPathOf(restic.host, volume);
  await cacheSnapshotSize(restic, confirmed.id, bytes);
  await recordSnapshotId(path, confirmed.id, snapshot);
  if (repository !== undefined)
    await recordLastBackup(path, { repository, snapshot: confirmed.id, atMs: restic.host.clock.nowMs() });
  return snapshots.map((listed) => (listed === confirmed ? { ...listed, bytes } : listed));
}
