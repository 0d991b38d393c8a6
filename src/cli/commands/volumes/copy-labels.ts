// Describes one copy of a volume's data by its size and last use. `davit volume ls` and `davit volume prune` use the
// same words, so that a user recognises what will be deleted.

import { formatAge } from "#client/units.ts";
import type { VolumeSizeView, VolumeView } from "#contract/volumes/volumes.ts";
import { formatBytes } from "#core/base/format-bytes.ts";

export function withNotes(label: string, ...notes: readonly (string | undefined)[]): string {
  const text = notes.filter((note) => note !== undefined).join(", ");
  return text === "" ? label : `${label} (${text})`;
}

export function renderLastUse(lastUsed: VolumeView["lastUsed"], node: string, nowMs: number): string | undefined {
  const { at, isInUse } = lastUsed?.find((entry) => entry.node === node) ?? {};
  if (isInUse === true) return "in use";
  return at === undefined ? undefined : `used ${formatAge(at, nowMs)} ago`;
}

export function renderSize(sizes: readonly VolumeSizeView[], volume: string, node: string): string {
  const size = sizes.find((entry) => entry.volume === volume && entry.node === node)?.bytes;
  return size === undefined ? "?" : formatBytes(size);
}

/** A size from the last minute is as good as a new one. */
export function renderSizeWithAge(
  sizes: readonly VolumeSizeView[],
  volume: string,
  node: string,
  nowMs: number,
): string {
  const { measuredAt } = sizes.find((entry) => entry.volume === volume && entry.node === node) ?? {};
  const isOld = measuredAt !== undefined && nowMs - Date.parse(measuredAt) > 60_000;
  return withNotes(renderSize(sizes, volume, node), isOld ? `${formatAge(measuredAt, nowMs)} ago` : undefined);
}
