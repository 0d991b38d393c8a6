// Creates backups of the running coordinator: a consistent snapshot of its database, plus the key that decrypts it.
// Backups are built in memory and need no free disk space.

import packageJson from "../../package.json" with { type: "json" };
import type { EpochChain } from "../core/model/lease.ts";
import type { BackupManifest, PackedBackup } from "../core/model/backup.ts";
import { DavitError } from "../core/model/errors.ts";
import { OneByOne } from "../core/model/one-by-one.ts";
import type { Clock } from "../ports/clock.ts";
import type { DatabaseCopy } from "../store/messages.ts";
import { packBackup } from "../store/pack-backup.ts";
import { clusterOf } from "../core/facts/nodes.ts";
import type { CommitQueue } from "./commit-queue.ts";

export type BackupInput = {
  readonly copy: () => Promise<DatabaseCopy>;
  readonly secretKey: Uint8Array;
  readonly queue: Pick<CommitQueue, "state">;
  readonly chain: EpochChain;
  readonly clock: Pick<Clock, "nowMs">;
  readonly options?: BackupManifest["options"];
};

/**
 * Creates one backup at a time, because each needs several times the database's size in memory. `isStateBackup` marks
 * the automatic backups that are stored on nodes. These are queued. A user's backup also waits in the queue, but fails
 * if another user's backup is in progress.
 */
export function createBackups(input: BackupInput): (isOwn?: boolean) => Promise<PackedBackup> {
  const turns = new OneByOne();
  let isAsked = false;
  return async (isOwn = false) => {
    if (isOwn) return await turns.run(() => make(input));
    if (isAsked)
      throw new DavitError("too_many", "cannot start the backup: another one is in progress", {
        wayOut: "try again in a moment",
      });
    isAsked = true;
    try {
      return await turns.run(() => make(input));
    } finally {
      isAsked = false;
    }
  };
}

async function make({ copy, clock, queue, chain, options, secretKey }: BackupInput): Promise<PackedBackup> {
  const { bytes, revision } = await copy();
  const about = {
    davitVersion: packageJson.version,
    createdAt: new Date(clock.nowMs()).toISOString(),
    clusterId: clusterOf(queue.state).id,
    epoch: chain.at(-1)?.epoch ?? 0,
    revision,
    ...(options === undefined ? {} : { options }),
  };
  return await packBackup(about, {
    "davit.db": bytes,
    // If the backup is unpacked over an older data directory, this empty file replaces the old write-ahead log, which
    // would corrupt the database.
    "davit.db-wal": new Uint8Array(0),
    "secret.key": secretKey,
  });
}
