// Defines what the API needs from the coordinator to show and change its standby.

import type { JoinProgress } from "../contract/nodes.ts";
import type { MemberView, StandbyView } from "../contract/standby.ts";
import type { ImageBlob } from "../core/model/image.ts";
import type { Node } from "../core/model/records.ts";

export interface StandbyBackend {
  exists(): boolean;
  view(): StandbyView;
  /** Asks the agents of both members what runs on their machines. */
  members(): Promise<readonly MemberView[]>;
  /** Resolves when the standby's service runs. The copy of the data follows. Repeating it repairs the installation. */
  add(node: Node, witness: Node | undefined, report: (progress: JoinProgress) => void): Promise<void>;
  /** Ends the pair, then deletes the data on the node if it answers. */
  remove(node: Node, report: (progress: JoinProgress) => void): Promise<void>;
  /** Throws unless the standby could take over now. */
  checkSwitchover(): void;
  /** Hands over to the standby a moment later, so that the caller can still answer its request. */
  scheduleSwitchover(): void;
  /** Sends layers to the standby ahead of the commit that names them, which would otherwise wait. Never rejects. */
  copyLayers(blobs: readonly ImageBlob[]): Promise<void>;
  /** Throws `in_use` if the node has the primary or the standby. */
  throwIfPairMember(node: Node): void;
}
