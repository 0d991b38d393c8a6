// Defines how the CLI restores a coordinator's data from a backup: it gets a preview first, then applies the restore.
// The coordinator's code implements this interface.

import type { RebuildView } from "#contract/cluster/backups.ts";
import type { BackupManifest } from "#core/model/cluster/backup.ts";
import type { StandbySetup } from "#core/pair/set-up.ts";

export type RestoreRequest = {
  readonly dataDir: string;
  /**
   * A verified backup. If absent, the data already in the directory is kept, and the restore only makes the nodes
   * accept a coordinator that runs with that data.
   */
  readonly backup?: UnpackedBackup;
  /** Allows replacing newer data, and taking over nodes from a running coordinator. */
  readonly force: boolean;
  /** Makes one coordinator of a primary/standby pair continue alone, with the data that it has now. */
  readonly isTakeover?: true;
};

/** `files` maps each file name to its contents. */
export type UnpackedBackup = {
  readonly manifest: BackupManifest;
  readonly files: ReadonlyMap<string, Uint8Array>;
};

export type RestorePreview = {
  readonly clusterId: string;
  readonly revision: number;
  readonly nodes: readonly NodePreview[];
  /** Sentences that explain what happens to workloads that run on the nodes but are not in the backup. */
  readonly notes: readonly string[];
};

export type NodePreview = {
  readonly name: string;
  readonly host: string;
  /** The number of tasks that the node runs. Absent if it did not respond. */
  readonly taskCount?: number;
  /** Why the node did not respond, or will reject the coordinator. Empty if there is no problem. */
  readonly problem: string;
  /** The name of the newest state backup on the node, if it is newer than the backup being restored. */
  readonly newerBackupName?: string;
};

export interface PreparedRestore {
  readonly preview: RestorePreview;
  /** Moves the restored data into place. Returns the folder with the previous data, if there was any. */
  finish(): Promise<string | undefined>;
  /** Cancels the restore without changing anything. */
  discard(): Promise<void>;
}

export interface Restorer {
  /**
   * Decrypts a state backup (the encrypted coordinator state that nodes keep) and returns the backup archive in it.
   * Throws `invalid_input` if the key is wrong.
   */
  decryptStateBackup(stateBackup: Uint8Array, recoveryKey: string): Uint8Array;
  /** Returns the password of the cluster's repository. Throws `invalid_input` if the text is no recovery key. */
  repositoryPassword(recoveryKey: string): string;
  /**
   * Queries the nodes without changing anything yet. Rejects with `conflict` if a coordinator is using the data or the
   * nodes, or if the directory has another cluster's data. Rejects with `out_of_sequence` if the directory's data is
   * newer, and with `already_exists` if it already contains this backup.
   */
  prepare(request: RestoreRequest): Promise<PreparedRestore>;
  /**
   * Turns the index of a backup of the whole cluster into the state of a cluster on new hosts, and contacts no node.
   * With `dataDir`, that state replaces the empty one of a stopped coordinator. Rejects with `conflict` if it is not empty.
   */
  rebuild(backup: UnpackedBackup, dataDir?: string): Promise<RebuildView>;
  /**
   * Prepares a stopped coordinator's directory for a new standby. Returns the folder with the previous data, unless
   * the cluster was empty. Rejects with `conflict` if the directory has another cluster's data.
   */
  prepareStandby(dataDir: string, setUp: StandbySetup): Promise<string | undefined>;
}
