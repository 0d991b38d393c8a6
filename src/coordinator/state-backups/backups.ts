// Creates backups of the running coordinator: a consistent snapshot of its database, plus the key to its secrets.
// Backups are built in memory and need no free disk space. Each backup records the current epoch (the number of the
// coordinator's current start), which is the last entry of `epochHistory`.

import { DavitError } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { BackupManifest, PackedBackup } from "#core/model/cluster/backup.ts";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import type { Clock } from "#ports/clock.ts";
import type { DatabaseSnapshot } from "#store/messages.ts";
import { packBackup } from "#store/pack-backup.ts";
import packageJson from "../../../package.json" with { type: "json" };
import type { CommitQueue } from "../base/commit-queue.ts";

export type BackupInput = {
  readonly snapshot: () => Promise<DatabaseSnapshot>;
  readonly secretKey: Uint8Array;
  readonly queue: Pick<CommitQueue, "state">;
  readonly epochHistory: EpochHistory;
  readonly clock: Pick<Clock, "nowMs">;
  readonly options?: BackupManifest["options"];
};

/**
 * Returns a function that creates backups one at a time, because each backup needs several times the database's size in
 * memory. Automatic backups are those that are stored on nodes. A backup normally waits for the
 * previous one. But if a backup that a user requested is still pending, a second user request is rejected.
 */
export function createBackupRunner(input: BackupInput): (isAutomatic?: boolean) => Promise<PackedBackup> {
  const serialQueue = new SerialQueue();
  let isUserBackupPending = false;
  return async (isAutomatic = false) => {
    if (isAutomatic) return await serialQueue.run(() => createBackup(input));
    if (isUserBackupPending)
      throw new DavitError("too_many", "cannot start the backup: another one is in progress", {
        hint: "try again in a moment",
      });
    isUserBackupPending = true;
    try {
      return await serialQueue.run(() => createBackup(input));
    } finally {
      isUserBackupPending = false;
    }
  };
}

async function createBackup({
  snapshot: takeSnapshot,
  clock,
  queue,
  epochHistory,
  options,
  secretKey,
}: BackupInput): Promise<PackedBackup> {
  const { bytes, revision } = await takeSnapshot();
  const metadata = {
    davitVersion: packageJson.version,
    createdAt: new Date(clock.nowMs()).toISOString(),
    clusterId: clusterOf(queue.state).id,
    epoch: epochHistory.at(-1)?.epoch ?? 0,
    revision,
    ...(options === undefined ? {} : { options }),
  };
  return await packBackup(metadata, {
    "davit.db": bytes,
    // The backup may be unpacked over an older data directory. The old write-ahead log there would corrupt the
    // database, so this empty file overwrites it.
    "davit.db-wal": new Uint8Array(0),
    "secret.key": secretKey,
  });
}
