// Applies a delta to a document that consists of sections, such as a node's task assignments or its network
// configuration. A version consists of an epoch (the number of the coordinator's start) and a generation (the revision
// of the state that the document was made from). A delta applies only in version order, and only to the base version
// that it was made for. Pure.

import { type DocumentVersion, compareDocumentVersions } from "#core/model/nodes/document-version.ts";

type Sections<Section> = Readonly<Record<string, Section>>;

export type Delta<Section> = DocumentVersion & {
  readonly base?: DocumentVersion;
  readonly put: Sections<Section>;
  readonly drop: readonly string[];
};

export type DeltaResult<Section> =
  | {
      readonly kind: "applied";
      readonly version: DocumentVersion;
      readonly sections: Sections<Section>;
      /** The keys of sections that were added, removed or changed. */
      readonly changed: readonly string[];
    }
  | { readonly kind: "stale" }
  | { readonly kind: "resync" };

/**
 * Returns the document after the delta, with its new version. Returns `stale` if the delta is older than
 * the stored version, and `resync` if its base is another version.
 */
export function applyDelta<Section extends { readonly hash: string }>(
  storedVersion: DocumentVersion | undefined,
  storedSections: Sections<Section>,
  delta: Delta<Section>,
): DeltaResult<Section> {
  if (storedVersion !== undefined && compareDocumentVersions(delta, storedVersion) < 0) return { kind: "stale" };
  if (
    delta.base !== undefined &&
    (storedVersion === undefined || compareDocumentVersions(delta.base, storedVersion) !== 0)
  )
    return { kind: "resync" };
  const sections: Record<string, Section> = delta.base === undefined ? {} : { ...storedSections };
  for (const key of delta.drop) delete sections[key];
  Object.assign(sections, delta.put);
  const changed = [...new Set([...Object.keys(sections), ...Object.keys(storedSections)])].filter(
    (key) => sections[key]?.hash !== storedSections[key]?.hash,
  );
  return { kind: "applied", version: { epoch: delta.epoch, generation: delta.generation }, sections, changed };
}
