// Defines a volume's pin: the list of its copies, each with a node and a role. Only volumes on a node's local disk have
// a pin. Data only.

import type { NodeId, VolumeId } from "../../base/ids.ts";
import type { ImageVolumes } from "../services/mounts.ts";
import type { Lineage } from "./data-history.ts";
import type { CopyContent } from "./sent-files.ts";

/** Data that the volume's tasks use. A volume has one, unless a global service mounts it: then each node has its own. */
export type CurrentCopy = {
  readonly role: "current";
  /** This may be a removed node whose host still has the data. */
  readonly nodeId: NodeId;
  /**
   * `planned`: no task has run with it yet, so the first one creates it if the node has none. Otherwise it must exist,
   * and while it is `missing`, tasks fail instead of starting with an empty volume.
   */
  readonly presence: "planned" | "present" | "missing";
  /** In a shared volume: the services that are not global use this copy. Only old pins have several such copies. */
  readonly isTied?: true;
  /**
   * Set once the node has reported a history for it. A volume without one was then deleted, and created again by Docker.
   * Otherwise such a volume holds data from before histories, or data that a user has supplied.
   */
  readonly hasHistory?: true;
  /**
   * Set once the node has reported the volume's present generation. If it later has an earlier one, its disk has gone
   * back in time, as after the restore of a virtual machine's snapshot.
   */
  readonly dataId?: string;
  /** For a `./file` or `./folder`: the node's last answer. After `written` it is not asked again. */
  readonly content?: CopyContent;
  /** When a task last used it. Only kept during a conflict. */
  readonly usedAtMs?: number;
};

/**
 * Data on which no task starts unless a user chooses it. It is the second copy if the volume's `VolumeReplica` names its
 * node, and old data otherwise.
 */
export type InactiveCopy = {
  readonly role: "inactive";
  readonly nodeId: NodeId;
  /**
   * `moved`: the present generation began with all of its writes. `given_up`: it was current, and the current data lacks
   * its writes after `sinceMs`. That time is absent if it is unknown, or if the volume started empty.
   */
  readonly cause?: "moved" | "given_up";
  readonly sinceMs?: number;
  /** Set if davit has left it by itself, as configuration, until its node has checked it once more. */
  readonly content?: "sent";
  /** Set if it had no files at its node's last report. */
  readonly isEmpty?: true;
  readonly usedAtMs?: number;
};

/**
 * Files in a Docker volume of this name that davit has neither created nor used, such as one from Docker Compose. davit
 * never deletes them.
 */
export type ForeignCopy = { readonly role: "foreign"; readonly nodeId: NodeId };

/**
 * Data of an unknown generation that a node reported to a restored coordinator, while that still waited for other nodes.
 * If the data is gone by the last answer, this may be the only sign that the remaining copies are not the newest.
 */
export type UncheckedCopy = { readonly role: "unchecked"; readonly nodeId: NodeId; readonly lineage: Lineage };

/** A copy that a move left, and that is being deleted. If the deletion is cancelled, the current data still covers it. */
type DiscardedCopy = { readonly role: "discarded"; readonly nodeId: NodeId };

/** A node has one copy of a volume, apart from unchecked ones, and from old data on which a global service is to start. */
export type Copy = CurrentCopy | InactiveCopy | DiscardedCopy | ForeignCopy | UncheckedCopy;

/** The copies of a volume on the nodes' own disks. Key: the volume's id. */
export type VolumePin = {
  readonly id: VolumeId;
  /** Only `observe`, `makeCurrent`, `discard` and `renameNode` in core/volumes change this list. */
  readonly copies: readonly Copy[];
  /** Set once a global service has mounted the volume. */
  readonly isShared?: true;
  /**
   * Identifies the version (generation) of the current data. Absent until a node has reported the data. Also absent if
   * a release without histories has changed this record since that report.
   */
  readonly lineage?: Lineage;
  /** Set while davit cannot tell which copy is the newest. */
  readonly conflict?: DataConflict;
  /** Set if earlier data was given up or moved. Ended tasks may have used that, so they prove no copy to be present. */
  readonly hasReplacedData?: true;
  /**
   * Set if the volume has started empty, so that its old data is all that is left of the earlier contents. Cleared when
   * other data takes the volume's place, or when the old data is deleted.
   */
  readonly wasResetToEmpty?: true;
  /** Set by a promotion if the last backup was newer than the second copy. Cleared when the data is replaced. */
  readonly skippedBackup?: { readonly snapshot: string; readonly newerByMs: number; readonly promotedAtMs: number };
  /** For replaced data: set once it is in use again, if a copy of it has stayed on another node. */
  readonly wasBroughtBack?: true;
  /** The `outsidePaths` that the node with the current data has last reported. */
  readonly outsidePaths?: readonly string[];
  /** For a `./folder`: set if a task mounts it where its image declares a VOLUME, so that writes must be expected. */
  readonly expectsWrites?: true;
  /** When davit last began to move the volume by itself. A move that succeeds clears it. */
  readonly lastMoveAttemptAtMs?: number;
  /** Why no node is suitable for the second copy that the volume should have. */
  readonly noReplicaReason?: string;
};

export type DataConflict = {
  /**
   * `diverged`: several copies may have been written, so a user must choose. `missing`: a node that has not answered may
   * have newer data. `untied`: a global service has data on several nodes, and a user must say which node has the data
   * of the non-global services.
   */
  readonly kind: "diverged" | "missing" | "untied";
  /** The names of the nodes involved in the conflict. */
  readonly nodes: readonly string[];
  /** For `diverged`: the name of the node whose data had superseded that of all the others, if there is one. */
  readonly successorNode?: string;
  /** The data versions of all copies. The copy that the user chooses gets a new version that supersedes them all. */
  readonly lineages: readonly Lineage[];
};

/**
 * A host that has not reported its volumes since the coordinator was restored from a backup, or since it joined with
 * the volumes of another cluster. `name` is its node name, and `host` is its address.
 */
export type UnreportedHost = {
  readonly name: string;
  readonly host: string;
  /**
   * Set if the host joined after the backup was made, so the restored state has no record of it.
   */
  readonly hasJoinedAfterBackup?: true;
  /** Set if its node was removed while volumes waited for all nodes, and nobody has confirmed it dead. */
  readonly wasRemoved?: true;
  /** With `wasRemoved`: its SSH port, because the remaining nodes may share its address. */
  readonly port?: number;
  /** Set for an edge node, whose `host` is not unique. */
  readonly site?: string;
  /** The only volumes that wait for it, as for an edge node. If absent, all do. */
  readonly volumeIds?: readonly VolumeId[];
};

/** A removed volume whose data was left on the nodes. `nodeIds` lists those nodes, with the newest data first. */
export type RemovedVolumeWithData = {
  readonly name: string;
  readonly stack?: string;
  readonly nodeIds: readonly NodeId[];
  /** Set if the volume had a driver or driver options. Docker applies them to any later volume of that name. */
  readonly hasDriverSettings?: true;
  /** As in the volume's pin. */
  readonly wasResetToEmpty?: true;
};

/** The node on whose own disk a replica writes to folders. Such a folder is no volume: davit never moves or deletes it. */
export type FolderPin = {
  /** The service's name, which stays the same if it is removed and deployed again. */
  readonly service: string;
  readonly stack?: string;
  readonly slot: number;
  readonly paths: readonly string[];
  readonly nodeId: NodeId;
  readonly nodeName: string;
  readonly hostKey: string;
  /** Set if the node has got a new host, until a task of the replica has started there. */
  readonly isHostReplaced?: true;
};

/** `paths` are those that the replica's image declares now. `volumes` also has earlier ones, for a rollback. */
export type ImageVolumePin = FolderPin & { readonly serviceId: string; readonly volumes: ImageVolumes };
