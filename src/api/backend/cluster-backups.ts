// Defines what the API needs for the backups of the whole cluster, besides the state.

import type { ClusterBackupView } from "#contract/cluster/backups.ts";
import type { NewCode } from "#core/commands/backups/new-code.ts";
import type { BackupAttempt } from "#core/commands/backups/update-backups.ts";
import type { DataFacts, ListedSnapshot, RepositorySettings } from "#core/model/cluster/cluster-backup.ts";
import type { Node } from "#core/model/records.ts";
import type { BackupProgress, Snapshot } from "#core/model/volumes/volume-backup.ts";
import type { SnapshotFiles, SnapshotFilesRequest } from "#core/protocol/backup-calls.ts";

export type UpdateBackupBackend = {
  /** Returns the backup for which an update of the stack waits. */
  readonly updateBackupOf: (stack: string) => BackupAttempt | undefined;
  readonly beginUpdateBackup: (newCode: NewCode) => void;
  /** Resolves when that backup has ended, and at the latest after `timeoutMs`. */
  readonly waitForUpdateBackup: (stack: string, timeoutMs: number) => Promise<void>;
  /** Cancels it, or forgets its result. */
  readonly endUpdateBackup: (stack: string) => void;
};

/** `step` is the name of a stack, or says in words which other part of the run it is. */
export type RunStep = Required<Pick<NonNullable<ClusterBackupView["run"]>, "step" | "stepKind">>;
/** What a run is doing, and why it waits or tries again. */
export type RunActivity = RunStep & Partial<BackupProgress> & { readonly message?: string };

export type ClusterBackupBackend = UpdateBackupBackend & {
  /** Returns what the active run is doing. */
  readonly activity: () => RunActivity | undefined;
  /** Returns how much has arrived of the items that a rebuild is restoring just now. */
  readonly arrivedBytes: () => number;
  readonly inspect: (node: Node, source: string, signal?: AbortSignal) => Promise<DataFacts>;
  /** Reads a file or folder of a snapshot that `snapshotsOf` has listed. */
  readonly readFiles: (
    settings: RepositorySettings,
    label: string,
    request: SnapshotFilesRequest,
    signal: AbortSignal,
  ) => SnapshotFiles;
  /** Lists the whole repository. Rejects if it is gone. */
  readonly listing: () => Promise<readonly ListedSnapshot[]>;
  /** Opens the repository with this login, and creates it if there is none. */
  readonly prepareRepository: (settings: RepositorySettings) => Promise<void>;
  /** Returns the newest backup of each volume in the cluster's repository, also of removed ones. */
  readonly newestSnapshots: () => Promise<ReadonlyMap<string, Pick<Snapshot, "id" | "atMs">>>;
  /** Lists a volume's backups in the cluster's repository, oldest first. */
  readonly snapshotsOf: (volume: string, options?: { readonly withSizes: boolean }) => Promise<readonly Snapshot[]>;
};
