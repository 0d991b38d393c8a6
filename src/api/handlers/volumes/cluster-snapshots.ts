// Finds a volume's backups among those of the whole cluster, for `davit volume snapshots` and `davit volume restore`.
// The state that a confined token sees has no such backups.

import type { BackupSourceRequest, EarlierBackupsView } from "#contract/volumes/backups.ts";
import { clusterBackupOf, savedVolumeOf } from "#core/backups/cluster/entries.ts";
import { backupRecordOf, isSameSnapshot } from "#core/backups/volume-backups.ts";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import type { ClusterBackup } from "#core/model/cluster/cluster-backup.ts";
import type { Volume } from "#core/model/records.ts";
import type { BackupSource, Snapshot } from "#core/model/volumes/volume-backup.ts";
import type { State } from "#core/model/world.ts";
import { answerWithin } from "../../backend/answer-within.ts";
import type { Backend } from "../../backend/backend.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { volumeBackupView } from "../../views/volumes/backup-views.ts";

const LISTING_TIMEOUT_MS = 10_000;

export async function listClusterSnapshots(
  { backend, nodeQueries }: ApiDependencies,
  actor: Actor,
  volume: Volume,
): Promise<readonly Snapshot[]> {
  const { state } = backend.world();
  if (clusterBackupOf(state) === undefined) return [];
  try {
    return await nodeQueries.run(actor, "snapshots of the cluster", volume.id, () =>
      backend.clusterBackups.snapshotsOf(volume.name),
    );
  } catch (error) {
    // The volume's own backups must stay within reach while the cluster's repository is down.
    if (backupRecordOf(state, volume.id).lastBackup === undefined) throw error;
    return [];
  }
}

function clusterSource({ repository }: ClusterBackup, volume: string): BackupSource {
  return { repository, volume, password: "", isOfCluster: true };
}

/** Returns the cluster's backups as a source, unless the request names another place, or a password or login. */
export function clusterSourceFor(state: State, name: string, from: BackupSourceRequest): BackupSource | undefined {
  const backup = clusterBackupOf(state);
  const { repository = backup?.repository, volume = name, ...login } = from;
  const isMeant = backup !== undefined && repository === backup.repository && Object.keys(login).length === 0;
  return isMeant ? clusterSource(backup, volume) : undefined;
}

/** Returns the snapshot and its source, if `requested` means one of these backups. "latest" is the newest of both kinds. */
export async function findClusterSnapshot(
  backend: Backend,
  ref: string,
  requested: string,
): Promise<{ readonly snapshot: string; readonly source: BackupSource } | undefined> {
  const { state } = backend.world();
  const [backup, volume] = [clusterBackupOf(state), findByNameOrId("volume", state.volume.values(), ref)];
  if (backup === undefined) return undefined;
  const source = clusterSource(backup, volume.name);
  const hasOwn = (volume.backup ?? backupRecordOf(state, volume.id).usedSettings) !== undefined;
  if (requested === "latest") {
    const { snapshot } = savedVolumeOf(state, volume.name) ?? {};
    if (snapshot !== undefined) return volumeBackupView(state, volume)?.isOfCluster ? { snapshot, source } : undefined;
    // The state forgets a removed volume with the next run, but the repository keeps its backups.
    const earlier = hasOwn ? undefined : (await backend.clusterBackups.newestSnapshots()).get(volume.name);
    return earlier && { snapshot: earlier.id, source };
  }
  if (!hasOwn) return { snapshot: requested, source };
  const snapshots = await backend.clusterBackups.snapshotsOf(volume.name).catch(() => []);
  return snapshots.some(({ id }) => isSameSnapshot(id, requested)) ? { snapshot: requested, source } : undefined;
}

/** Names the new volumes that the cluster's repository has. A broken backup server must not hold up a deployment. */
export async function findEarlierClusterBackups(
  { backend, options }: ApiDependencies,
  volumes: readonly string[],
): Promise<readonly EarlierBackupsView[]> {
  const backup = clusterBackupOf(backend.world().state);
  if (backup === undefined || volumes.length === 0) return [];
  const listing = backend.clusterBackups.newestSnapshots().catch(() => undefined);
  const newest = await answerWithin(options.clock, LISTING_TIMEOUT_MS, listing, undefined);
  const { deletedVolume } = backend.world().state;
  return volumes.flatMap((volume) => {
    const { id } = newest?.get(volume) ?? {};
    if (id === undefined) return [];
    const message = `the volume ${volume} is new, but ${backup.repository} has a backup of it. A deployment does not restore that`;
    const needsConsent = !deletedVolume.has(volume);
    const hint = `to get that data, deploy${needsConsent ? " with --yes" : ""}, and then run \`davit volume restore ${volume} --snapshot ${id}\``;
    return { volume, result: "found", needsConsent, message, hint } as const;
  });
}
