// Translates the optional fields of a volume's API view into explicit states, from which its problems are found. The
// view's field names are released and cannot change. Pure.

import type { VolumeView } from "#contract/volumes/volumes.ts";

/** The copy on another node that `x-davit.copies` asks for. */
type SecondCopy =
  | { readonly kind: "none" }
  | { readonly kind: "never_synced" | "synced"; readonly node: string; readonly lastSyncError: string | undefined };

type DataLoss =
  | { readonly kind: "none" }
  | { readonly kind: "current_data"; readonly node: string | undefined }
  /** A global service has separate data on each node. */
  | { readonly kind: "global_service_data"; readonly node: string };

type Transfer =
  | { readonly kind: "none" }
  | { readonly kind: "import"; readonly to: string; readonly lastError: string | undefined }
  | { readonly kind: "move"; readonly from: string; readonly to: string; readonly lastError: string | undefined };

export function secondCopyOf({ copy }: VolumeView): SecondCopy {
  if (copy === undefined) return { kind: "none" };
  return { kind: copy.at === undefined ? "never_synced" : "synced", node: copy.node, lastSyncError: copy.message };
}

/** If data is gone from several nodes, the result names the first. */
export function dataLossOf({ isMissing, missingOn = [], tiedTo, nodes }: VolumeView): DataLoss {
  if (isMissing === true) return { kind: "current_data", node: (tiedTo ?? nodes)[0] };
  const [node] = missingOn;
  return node === undefined ? { kind: "none" } : { kind: "global_service_data", node };
}

export function transferOf({ transfer }: VolumeView): Transfer {
  if (transfer === undefined) return { kind: "none" };
  const { from, to, message: lastError } = transfer;
  return from === undefined ? { kind: "import", to, lastError } : { kind: "move", from, to, lastError };
}

export function nodesWithOldData({ oldOn = [] }: VolumeView): readonly string[] {
  return oldOn;
}

export function sharesService({ services = [] }: VolumeView, other: VolumeView): boolean {
  return services.some((service) => other.services?.includes(service));
}
