// Defines what the API needs from the coordinator to show and change its standby: a second coordinator that takes over
// if the first (the primary) fails. The witness is a third node that decides which of the two is the primary.

import type { MemberView, StandbyView } from "#contract/cluster/standby.ts";
import type { JoinProgress } from "#contract/nodes/nodes.ts";
import type { Node } from "#core/model/records.ts";
import type { ImageBlob } from "#core/model/services/image.ts";

export interface StandbyBackend {
  exists(): boolean;
  view(): StandbyView;
  /** Asks the agents on the primary's and the standby's machines about the coordinator on their machine. */
  members(): Promise<readonly MemberView[]>;
  /** Resolves when the standby's service runs. The data is copied later. A repeated call repairs the installation. */
  add(node: Node, witness: Node | undefined, report: (progress: JoinProgress) => void): Promise<void>;
  /** Lets the primary continue alone, then deletes the standby's data if the standby's node answers. */
  remove(node: Node, report: (progress: JoinProgress) => void): Promise<void>;
  /** Throws unless the standby could take over now. */
  checkSwitchover(): void;
  /** Hands over to the standby a moment later, so that the caller can still answer its request. */
  scheduleSwitchover(): void;
  /**
   * Sends image layers to the standby early, so that the commit that refers to them need not wait. Returns the disk
   * space that the standby lacks for them, if any. Never rejects.
   */
  copyLayers(
    blobs: readonly ImageBlob[],
  ): Promise<{ readonly nodeId: string; readonly shortfallBytes: number } | undefined>;
  /** If this dead node has the standby, lets the primary continue alone. Does not call the node. */
  removeIfOn(node: Node, report: (progress: JoinProgress) => void): Promise<void>;
  /** If a user had chosen the old node as the witness, that choice passes to the new one. */
  replacePreferredWitness(oldId: Node["id"], newId: Node["id"]): Promise<void>;
}
