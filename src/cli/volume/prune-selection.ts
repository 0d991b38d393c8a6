// Selects the data that `davit volume prune` deletes. Old data that may be the last copy of a volume's contents stays.
// Old data means outdated copies (`oldOn`), and volumes that hold another volume's previous data (`replaced`).

import type { NodeView } from "../../contract/nodes.ts";
import type { VolumeSizeView, VolumeView } from "../../contract/volumes.ts";
import { KEPT_COPY_WARNING_MS } from "../../core/problems/volumes.ts";
import { formatBytes } from "../render/units.ts";

export type PruneInput = {
  readonly volumes: readonly VolumeView[];
  readonly sizes: readonly VolumeSizeView[];
  readonly nodes: readonly NodeView[];
  readonly nowMs: number;
};

export type PruneSelection = {
  /** The volumes that are deleted entirely. */
  readonly unused: readonly VolumeView[];
  /** The volumes that lose only their outdated copies. */
  readonly withStaleData: readonly VolumeView[];
  /** Explains which old data stays. */
  readonly notes: readonly string[];
};

type PruneOptions = { readonly all: boolean; readonly force: boolean };

export function selectForPrune(input: PruneInput, { all, force }: PruneOptions): PruneSelection {
  const candidates = input.volumes.filter(
    ({ services = [], external, replaced, hold }) =>
      (all || replaced !== undefined) && services.length === 0 && !external && hold === undefined,
  );
  const withOldData = input.volumes.filter(
    (volume) =>
      !candidates.includes(volume) &&
      (volume.oldOn !== undefined || candidates.some(({ replaced }) => replaced?.volume === volume.name)),
  );
  const keepReasons = new Map<string, string>();
  for (const volume of withOldData) {
    const reason = unavailableDataReason(input, volume) ?? (force ? undefined : emptiedDataReason(input, volume));
    if (reason !== undefined) keepReasons.set(volume.name, reason);
  }
  const keptVolumes = withOldData.filter(({ name }) => keepReasons.has(name));
  for (const volume of withOldData) {
    const reason = keepReasons.get(volume.name) ?? neededByServiceReason(volume, keptVolumes);
    if (reason !== undefined) keepReasons.set(volume.name, reason);
  }
  return {
    unused: candidates.filter(({ replaced }) => !keepReasons.has(replaced?.volume ?? "")),
    // `isForgotten` is set by `davit volume forget`. Pruning clears the flag, even if there is no outdated copy.
    withStaleData: withOldData.filter(
      ({ name, oldOn, isForgotten }) => (oldOn ?? isForgotten) && !keepReasons.has(name),
    ),
    notes: [...keepReasons].map(([name, reason]) => `keeping the old data of ${name}: ${reason}`),
  };
}

/** A service can go back to an old copy only if all its volumes have one on that node. */
function neededByServiceReason(volume: VolumeView, keptVolumes: readonly VolumeView[]): string | undefined {
  for (const kept of keptVolumes) {
    const service = kept.services?.find((name) => volume.services?.includes(name));
    if (service !== undefined && kept.oldOn?.some((node) => volume.oldOn?.includes(node)) === true)
      return `${service} needs it to use the old copy of ${kept.name}`;
  }
  return undefined;
}

/** Whether `selection` deletes the same data as `listed`, and the volumes' current data is on the same nodes. */
export function isSameSelection(listed: PruneSelection, selection: PruneSelection): boolean {
  const keyOf = ({ unused, withStaleData }: PruneSelection): string =>
    JSON.stringify([unused, withStaleData].map((volumes) => volumes.map(({ id, nodes, oldOn }) => [id, nodes, oldOn])));
  return keyOf(listed) === keyOf(selection);
}

/** Returns a reason if the volume's current data is in doubt, in transfer, missing or unreachable. */
export function unavailableDataReason(input: PruneInput, volume: VolumeView): string | undefined {
  const { name, nodes, removedNodes = [], hold } = volume;
  if (hold !== undefined) return `${hold.reason}\n  ${hold.hint}`;
  if (volume.transfer !== undefined) return "a transfer of its data is in progress";
  const location = [...nodes, ...removedNodes].join(", ");
  // The sizes were measured just now, so they show a deletion that the coordinator has not noticed yet.
  const isMissing = volume.isMissing ?? nodes.some((node) => sizeOf(input, name, node)?.isMissing);
  if (!isMissing && (location === "" || nodes.some((node) => isNodeReady(input, node)))) return undefined;
  const cause = isMissing ? `is gone from ${location}` : `is on ${location}, which does not answer`;
  return `its current data ${cause}, so the old data may be all that is left\n  to use an old copy: davit volume use ${name} --node NODE`;
}

/** Returns a reason if the volume's current data lacks its earlier contents. */
function emptiedDataReason(input: PruneInput, volume: VolumeView): string | undefined {
  const { volumes, nowMs } = input;
  const oldSizes = [
    ...(volume.oldOn ?? []).map((node) => sizeOf(input, volume.name, node)),
    ...volumes.flatMap(
      ({ name, nodes, replaced }) => (replaced?.volume === volume.name && sizeOf(input, name, nodes[0])) || [],
    ),
  ];
  const hasKeptCopy = volumes.some(
    ({ replaced }) =>
      replaced?.volume === volume.name && replaced.isKeptCopy && nowMs - Date.parse(replaced.at) < KEPT_COPY_WARNING_MS,
  );
  const causes = [
    volume.nodes.length === 0 && "it has no current data",
    volume.isForgotten === true &&
      "it may have started empty after davit volume forget, davit volume rm --keep-data or davit node rm --volumes",
    hasKeptCopy && "it has lost most of its data during the last day",
    describeShrinkage(input, volume.name, Math.max(0, ...oldSizes.map((size) => size?.bytes ?? 0))) ?? false,
  ];
  const cause = causes.find((text) => text !== false);
  return (
    cause && `${cause}, so the old data may be all that is left\n  to delete it anyway: davit volume prune --force`
  );
}

/** Returns a warning to append if the old data on a node is much larger than the volume's current data. */
export function sizeWarning(input: PruneInput, volume: string, oldDataName: string, node: string | undefined): string {
  const shrinkage = describeShrinkage(input, volume, sizeOf(input, oldDataName, node)?.bytes);
  return shrinkage === undefined ? "" : `\n  warning: ${shrinkage}, so this may be the last copy of the rest`;
}

/** Returns undefined unless the volume's current data has less than half of `oldBytes`. */
function describeShrinkage(input: PruneInput, volume: string, oldBytes = 0): string | undefined {
  const { nodes = [], tiedTo = nodes } = input.volumes.find((other) => other.name === volume) ?? {};
  const currentBytes = sizeOf(input, volume, tiedTo[0])?.bytes;
  if (currentBytes === undefined || currentBytes >= oldBytes / 2) return undefined;
  return `the current data of ${volume} has only ${formatBytes(currentBytes)} instead of ${formatBytes(oldBytes)}`;
}

export function isNodeReady({ nodes }: PruneInput, node: string): boolean {
  return nodes.some(({ name, presence }) => name === node && presence === "ready");
}

function sizeOf({ sizes }: PruneInput, volume: string, node: string | undefined): VolumeSizeView | undefined {
  return sizes.find((size) => size.volume === volume && size.node === node);
}
