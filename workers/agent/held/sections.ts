// Applies a delta to a document that consists of sections, such as assignments or routes. A delta applies only in the
// order of (epoch, generation), and only to the base version that it was made for. Pure.

import { comparePositions, type WorkPosition } from "../../../src/core/model/work.ts";

type Sections<Section> = Readonly<Record<string, Section>>;

export type Delta<Section> = WorkPosition & {
  readonly base?: WorkPosition;
  readonly put: Sections<Section>;
  readonly drop: readonly string[];
};

export type Taken<Section> =
  | {
      readonly kind: "taken";
      readonly position: WorkPosition;
      readonly sections: Sections<Section>;
      /** The keys of sections that were added, removed or changed. */
      readonly changed: readonly string[];
    }
  | { readonly kind: "stale" }
  | { readonly kind: "resync" };

/**
 * Returns the document after the delta. Returns `stale` if the delta is older than the stored version, and `resync` if
 * its base is another version.
 */
export function takeDelta<Section extends { readonly hash: string }>(
  held: WorkPosition | undefined,
  before: Sections<Section>,
  delta: Delta<Section>,
): Taken<Section> {
  if (held !== undefined && comparePositions(delta, held) < 0) return { kind: "stale" };
  if (delta.base !== undefined && (held === undefined || comparePositions(delta.base, held) !== 0))
    return { kind: "resync" };
  const sections: Record<string, Section> = delta.base === undefined ? {} : { ...before };
  for (const key of delta.drop) delete sections[key];
  Object.assign(sections, delta.put);
  const changed = [...new Set([...Object.keys(sections), ...Object.keys(before)])].filter(
    (key) => sections[key]?.hash !== before[key]?.hash,
  );
  return { kind: "taken", position: { epoch: delta.epoch, generation: delta.generation }, sections, changed };
}
