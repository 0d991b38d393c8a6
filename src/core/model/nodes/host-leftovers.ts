// Defines the records of data that is left on hosts. A removed node may leave its data and davit's files. A removed
// volume may leave data that the nodes could not delete yet. With these records, davit can find that data again and
// report it. This file has only types and a constant.

import type { NodeId } from "../../base/ids.ts";

export type JumpHost = {
  readonly user: string;
  readonly host: string;
  readonly port: number;
  readonly hostKey: string;
};

/**
 * A host that was a node. Key: its former node id. The record is kept while volumes have data there or the host needs
 * cleanup.
 */
export type RemovedNode = {
  readonly id: NodeId;
  readonly name: string;
  readonly address: { readonly host: string; readonly port: number };
  /** Identifies the host if it returns. An OpenSSH public key line: "type base64". */
  readonly hostKey: string;
  /** The SSH jump hosts on the way to the host. */
  readonly jump: readonly JumpHost[];
  /** Set for an edge node, whose address is valid only inside this site. */
  readonly site?: string;
  readonly removedAtMs: number;
  /** Set if the host answered when it was removed, so that its data is probably intact. */
  readonly wasRemovedInOrder?: true;
  /** Set if the agent and its containers may still run on the host. davit cleans up once the host is reachable. */
  readonly cleanup?: {
    /** The time after which a failed attempt is not retried. */
    readonly untilMs: number;
    /** The reason why davit stopped retrying. Absent while it still retries. */
    readonly abortReason?: string;
  };
  /** Set if the host, or one that replaces it, joined without the data of its volumes. */
  readonly hasRejoinedWithoutData?: true;
};

/**
 * A removed volume whose data is not deleted yet. Key: the volume's full name. Until the data is deleted, no task on
 * the nodes in `targets` gets a volume with that name.
 */
export type VolumeDeletion = {
  readonly id: string;
  /** The nodes whose data is still to be deleted. Never empty. */
  readonly targets: readonly PendingDataDeletion[];
  readonly stack?: string;
  /** The time at which the deletion was requested. */
  readonly requestedAtMs: number;
  /** The version of the volume's current data at the time of the request (`VolumePin.lineage`). */
  readonly generation?: string;
  /** For replaced data: the volume that it belonged to. The deletion is cancelled if that volume's data is lost first. */
  readonly originalName?: string;
};

/** A node on which the data of a removed volume must be deleted, if it exists. */
export type PendingDataDeletion = {
  readonly nodeId: NodeId;
  /** Set if a task used the volume on this node. If absent, the volume is deleted only if davit created it. */
  readonly isKnownToHaveData?: true;
  /** If set, the Docker volume is deleted only if this cluster created it. Use by a task is then not enough. */
  readonly requiresClusterOwnership?: true;
  /** Set if the node's host has been out of reach since the request. Somebody may have made a new volume of that name. */
  readonly wasHostAway?: true;
  /** With `wasHostAway`: the ID of the volume's current data at the time of the request (`DataHistory.dataId`). */
  readonly currentDataId?: string;
  /** Set once the deletion has waited for a container that davit does not manage. */
  readonly wasMountedByUser?: true;
  /** The deletion applies only to the data as it was at this time. The default is the time of the request. */
  readonly dataAsOfMs?: number;
  /** The error of the last attempt. */
  readonly failure?: string;
};

/**
 * How long davit keeps trying to clean up a host that was offline when its node was removed. Without cleanup, such a
 * host would start outdated containers at boot.
 */
export const CLEANUP_TIMEOUT_MS = 30 * 86_400_000;
