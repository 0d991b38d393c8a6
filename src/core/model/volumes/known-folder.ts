// Defines what davit remembers of the host folders that tasks have used, and the rule that tells data which is gone
// from a first start. Pure.

import type { NodeId } from "../../base/ids.ts";

/** What a node finds in a folder of its host, or in a Docker volume. */
export type PlaceFacts = {
  /** Identifies the directory, also after a reboot. Absent if there is none. */
  readonly directory?: string;
  /** Empty subfolders do not count, because Docker creates them for other mounts. */
  readonly hasFiles: boolean;
  /** Set if it is in memory, or where the host deletes files by itself. */
  readonly isTemporary?: true;
  /** Set if it is on another mount than the host's system. */
  readonly isOnOtherDisk?: true;
  /** Where its disk was mounted, if that is gone and the path shows what lies under the mount point. */
  readonly missingMount?: string;
  /** The names of the running containers that write there, and that davit does not manage. */
  readonly writers: readonly string[];
};

/** The answers of the nodes that were asked, by a host's path or a volume's name. */
export type FoundData = ReadonlyMap<NodeId, ReadonlyMap<string, PlaceFacts>>;

/** A host's folder that has held files, or that is on a disk of its own. It outlives its services, as the folder does. */
export type KnownFolder = {
  readonly nodeId: NodeId;
  /** A host that joins under this name after the node's removal must have the folder too. */
  readonly nodeName: string;
  readonly path: string;
  /** As in `PlaceFacts`. It is empty if only an earlier host has had the folder. */
  readonly directory: string;
  /** The stack that has used it last. */
  readonly stack?: string;
  /** Set if it is on a network file system. */
  readonly isShare?: true;
};

/** Why a task does not start. `source` is a host's path, or a volume's name. */
export type DataObstacle = {
  readonly kind: "folder_gone" | "volume_gone" | "other_writer";
  readonly source: string;
  /** Set if the path has other files in place of the data. */
  readonly hasOtherFiles?: true;
};

/** In the place of the data is nothing, another and empty directory, or what its disk used to hide. */
export type DataLoss = "missing" | "empty" | { readonly missingMount: string };

/** `/run/media` has removable disks. */
const TEMPORARY_PATH = /^\/(tmp|var\/tmp|var\/run|run(?!\/media\/))(\/|$)/;

export function isTemporaryPath(path: string): boolean {
  return TEMPORARY_PATH.test(path);
}

/** A folder that was emptied in place is not gone, and neither is one whose files were copied to a new directory. */
export function folderLossOf(knownDirectory: string, facts: Omit<PlaceFacts, "writers">): DataLoss | undefined {
  const { directory, hasFiles, missingMount } = facts;
  if (directory === undefined) return "missing";
  if (!hasFiles && directory !== knownDirectory) return "empty";
  return missingMount === undefined ? undefined : { missingMount };
}

export function isFolderGone(knownDirectory: string, facts: Omit<PlaceFacts, "writers">): boolean {
  return folderLossOf(knownDirectory, facts) !== undefined;
}

/** `place` is a folder's path, or words such as "volume shop_data". */
export function describeWriters(writers: readonly string[], place: string, node: string): string {
  const subject =
    writers.length === 1 ? `container ${writers.join()} writes` : `containers ${writers.join(", ")} write`;
  return `${subject} to ${place} on ${node}, and davit does not manage ${writers.length === 1 ? "it" : "them"}`;
}
