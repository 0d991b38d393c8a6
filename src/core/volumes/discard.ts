// Takes copies off a volume's list, and follows a host that gets a new node ID. Neither touches data: a `VolumeDeletion`
// does that, with the user's consent. Pure.

import type { NodeId } from "../base/ids.ts";
import type { Copy, VolumePin } from "../model/volumes/volume-pin.ts";
import { withCopies } from "./copy-list.ts";

/** Without `nodeIds`, the copies on all nodes go. */
export function discard(pin: VolumePin, role: Copy["role"], nodeIds?: readonly NodeId[]): VolumePin {
  const copies = pin.copies.flatMap((copy): readonly Copy[] => {
    if (copy.role !== role || nodeIds?.includes(copy.nodeId) === false) return [copy];
    return copy.role === "inactive" && copy.cause === "moved" ? [{ role: "discarded", nodeId: copy.nodeId }] : [];
  });
  return withCopies(pin, copies);
}

export function renameNode(pin: VolumePin, from: NodeId, to: NodeId): VolumePin {
  return withCopies(
    pin,
    pin.copies.map((copy) => (copy.nodeId === from ? { ...copy, nodeId: to } : copy)),
  );
}
