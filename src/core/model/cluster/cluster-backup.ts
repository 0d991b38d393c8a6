// Defines the setting that backs up the whole cluster, with the results of its runs. A run saves the stacks one after
// the other, and ends with an index: the coordinator's state, which has this record. Data only.

import type { ServiceId } from "../../base/ids.ts";
import type { JobSchedule } from "../services/job.ts";
import type { BackupSoundness, NextScheduledRun, Snapshot } from "../volumes/volume-backup.ts";

/** The restic repository inside the place that the user has named. No volume can have this name. */
export const CLUSTER_FOLDER = "_cluster";
export const DEFAULT_SCHEDULE: JobSchedule = { cron: "0 3 * * *", timezone: "UTC" };
/** A larger folder of a host is more often a collection of media than an application's data. */
export const MAX_FOLDER_BYTES = 10 * 1024 ** 3;

export type DataKind = "volume" | "host_folder" | "image_volume";

/** `name` is a volume's name, a path on the host, or SERVICE:PATH for an image's volume. */
export type DataName = { readonly kind: DataKind; readonly name: string; readonly node: string };

export type SavedData = DataName &
  BackupSoundness & {
    /** Absent if the data did not exist yet. */
    readonly snapshot?: string;
    /** The size of its files, and the space that they took on disk. */
    readonly bytes: number;
    readonly diskBytes: number;
    /** Set if a path on the host is a single file. */
    readonly isFile?: true;
    /** For a volume: the generation of its data. */
    readonly generation?: string;
    /** The last backup before most of the data vanished. It stays until the data is back, or a run is forced. */
    readonly held?: { readonly snapshot: string; readonly bytes: number };
  };

/** The last complete backup of a stack. */
export type StackEntry = {
  readonly atMs: number;
  /** The versions that ran on the data. */
  readonly versions: readonly { readonly id: ServiceId; readonly version: number }[];
  readonly data: readonly SavedData[];
  /** The folders that were left out for their size. */
  readonly largeFolders?: readonly (DataName & { readonly diskBytes: number })[];
  readonly pauseMs?: number;
  readonly warnings?: readonly string[];
};

export type StackBackup = {
  readonly stack: string;
  readonly entry?: StackEntry;
  /** Why the last run has not renewed `entry`. */
  readonly failure?: string;
};

/** The snapshot of a stored image has its blobs, one after the other. */
export type SavedImage = { readonly reference: string; readonly snapshot: string };

export type ClusterBackupRun = {
  readonly id: string;
  readonly requestedAtMs: number;
  /** The user has agreed that the run goes on after another cluster's backups, and that it ends all holds. */
  readonly isForced?: true;
  readonly finishedStacks: readonly string[];
};

export type RepositorySettings = {
  readonly repository: string;
  /** The environment variables for restic. Each value is in Base64, and then encrypted. */
  readonly login: Readonly<Record<string, string>>;
};

export type ClusterBackup = RepositorySettings & {
  /** The record stays, so that a stack whose backup fails after the break still has its earlier entry. */
  readonly isOff?: true;
  readonly schedule: JobSchedule;
  /** Names of data or of stacks. */
  readonly included: readonly string[];
  readonly excluded: readonly string[];
  readonly nextRun?: NextScheduledRun;
  readonly run?: ClusterBackupRun;
  /** With `failure`, the run has written no index. */
  readonly lastRun?: {
    readonly id: string;
    readonly requestedAtMs: number;
    readonly atMs: number;
    readonly failure?: string;
    readonly warnings?: readonly string[];
  };
  /** When all stored data was last read, or else when the repository was set. */
  readonly verification: {
    readonly atMs: number;
    readonly isDone?: true;
    readonly failure?: string;
    /** The part to read next, when the last attempt at any part began, and how many at this one have had no result. */
    readonly next?: { readonly part: number; readonly triedAtMs: number; readonly unfinished: number };
  };
  readonly stacks: readonly StackBackup[];
  readonly ofRemovedStacks?: readonly RemovedStackRecord[];
  readonly images: readonly SavedImage[];
  /** The new names that each rebuild has given to nodes, oldest first. Earlier snapshots have the old ones. */
  readonly renamedNodes?: readonly { readonly atMs: number; readonly names: readonly (readonly [string, string])[] }[];
};

/** Outlasts the deployments of a removed stack: a backup from before an update, or the code that its services ran last. */
export type RemovedStackRecord = {
  readonly stack: string;
  readonly removedAtMs: number;
  readonly entry?: StackEntry;
  readonly code?: readonly string[];
};

/**
 * Set in a cluster that was rebuilt from the index of the run `runId`. It keeps the cluster's ID, which tokens contain,
 * so `id` tells its backups from those of the original.
 */
export type ClusterOrigin = { readonly id: string; readonly runId: string };

/** A snapshot of the cluster's repository. `label` is what restic calls its host. */
export type ListedSnapshot = Snapshot & { readonly label: string; readonly tags: readonly string[] };

/** What a node finds at the place of some data. */
export type DataFacts =
  /** `goneFolder` is a known folder in that place. */
  | { readonly kind: "missing"; readonly goneFolder?: string }
  | { readonly kind: "folder" | "file"; readonly diskBytes: number; readonly isEmpty: boolean }
  /** A socket, a device or a named pipe. */
  | { readonly kind: "other" };
