// Defines the further requests to an agent that a backup of the whole cluster and a rebuild need. Data only.

import type { DataFacts, ListedSnapshot } from "../model/cluster/cluster-backup.ts";

/** `source` is the name of a Docker volume, or a path on the host. */
export type DataSource = { readonly source: string };

export type InPlaceRestore = DataSource & {
  readonly snapshot: string;
  readonly isFile?: true | undefined;
  /** The labels of a new Docker volume. */
  readonly labels: Readonly<Record<string, string>>;
};

export type ClusterResticOperations = {
  /** Lists the snapshots of all labels, oldest first. */
  listRepository: { input: object; result: readonly ListedSnapshot[] };
  /** Stores the operation's input as a snapshot with one file. */
  storeStream: {
    input: { readonly tags: readonly string[] };
    result: { readonly snapshot: string; readonly bytes: number };
  };
  /** Outputs the file of such a snapshot. */
  loadStream: { input: { readonly snapshot: string }; result: null };
  /** Restores a snapshot to a place without files, and overwrites nothing. A repeat finishes an interrupted call. */
  restoreInPlace: { input: InPlaceRestore; result: "restored" | "occupied" };
  /** Reads the stored data, or one of its CHECK_PARTS from 1 on. Rejects if any is missing or damaged. */
  checkRepository: { input: { readonly part?: number }; result: null };
};

export type FolderSwap = DataSource & { readonly keepAs: string };

export type ClusterBackupOperations = {
  /** The data counts as missing if one of `knownFolders` is gone. These are as in `NodeAssignment`. */
  inspectData: {
    request: DataSource & { readonly knownFolders?: Readonly<Record<string, string>> };
    result: DataFacts;
  };
  /** Deletes what has arrived beside a host's folder, and says why that folder cannot be renamed, if it cannot. */
  clearIncomingFolder: { request: DataSource; result: { readonly obstacle?: string } };
  /** Renames a host's folder, and puts the one that has arrived in its place. */
  swapFolder: { request: FolderSwap; result: { readonly keptAs?: string } };
};

/** Returns the place where a backup arrives beside a host's folder. */
export function incomingFolderOf(path: string): string {
  return `${path}.davit-incoming`;
}

/** The name of the one file in a snapshot of `storeStream`. */
export const STREAM_FILE = "stream";

export function isHostPath(source: string): boolean {
  return source.startsWith("/");
}

/** With one part a day, all data is read once a month, and a store's daily limit on downloads leaves room for restores. */
export const CHECK_PARTS = 30;
