// Defines the names of staging volumes. New data of a volume is written to a staging volume on the target node, and
// replaces the volume's data only when it is complete. Pure.

import type { NodeId, VolumeId, WallMs } from "../../base/ids.ts";

/**
 * `incoming` holds the data of a move, an import or a restore. `copying` holds the next version of a volume replica (a
 * standby copy on a second node).
 */
export type StagingKind = "incoming" | "copying";

/** A staging volume that an ended operation may have left on a node. `failure` says why it could not be deleted. */
export type StagingLeftover = {
  readonly nodeId: NodeId;
  readonly name: string;
  readonly sinceMs: WallMs;
  readonly failure?: string;
};

export function stagingName(kind: StagingKind, id: VolumeId): string {
  return `davit-${kind}-${id}`;
}

/** Returns undefined if the name is not that of a staging volume. */
export function parseStagingName(name: string): { readonly kind: StagingKind; readonly id: VolumeId } | undefined {
  const [, kind, id] = /^davit-(incoming|copying)-([0-9a-z]+)$/.exec(name) ?? [];
  return kind === undefined ? undefined : { kind: kind as StagingKind, id: id as VolumeId };
}
