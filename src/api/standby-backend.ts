// Defines what the API needs from the coordinator to show and change its standby.

import type { JoinProgress } from "../contract/nodes.ts";
import type { MemberView, StandbyView } from "../contract/standby.ts";
import type { ImageBlob } from "../core/model/image.ts";
import type { Node } from "../core/model/records.ts";

export interface StandbyBackend {
  exists(): boolean;
  view(): StandbyView;
  /** Asks the agents on the machines of the primary and the standby what runs there. */
  members(): Promise<readonly MemberView[]>;
  /** Resolves when the standby's service runs. The data is copied later. A repeated call repairs the installation. */
  add(node: Node, witness: Node | undefined, report: (progress: JoinProgress) => void): Promise<void>;
  /** Lets the primary continue alone, then deletes the standby's data if the standby's node answers. */
  remove(node: Node, report: (progress: JoinProgress) => void): Promise<void>;
  /** Throws unless the standby could take over now. */
  checkSwitchover(): void;
  /** Hands over to the standby a moment later, so that the caller can still answer its request. */
  scheduleSwitchover(): void;
  /** Sends image layers to the standby early, so that the commit that refers to them need not wait. Never rejects. */
  copyLayers(blobs: readonly ImageBlob[]): Promise<void>;
  /** Throws `in_use` if the node runs the primary or the standby. */
  throwIfPairMember(node: Node): void;
}
