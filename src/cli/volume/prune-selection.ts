// Selects the data that `davit volume prune` deletes. Old data means outdated copies (`oldOn`), and volumes that hold
// another volume's previous data (`replaced`). Old data stays unless davit knows that the current data has all of its
// writes, or the user names it. If there are signs that the current data has lost its contents, the deletion also needs
// `--force`. Nothing is deleted while the current data is unavailable.

import type { NodeView } from "../../contract/nodes.ts";
import type { VolumeSizeView, VolumeView } from "../../contract/volumes.ts";
import { KEPT_COPY_WARNING_MS } from "../../core/problems/volumes.ts";
import { formatBytes } from "../../core/model/format-bytes.ts";

export type PruneInput = {
  readonly volumes: readonly VolumeView[];
  readonly sizes: readonly VolumeSizeView[];
  readonly nodes: readonly NodeView[];
  readonly nowMs: number;
};

export type PruneSelection = {
  /** The volumes that are deleted entirely. */
  readonly unused: readonly VolumeView[];
  /** The volumes that lose only their outdated copies. With `keepsOtherCopies`, `oldOn` lists only those that go. */
  readonly withStaleData: readonly (VolumeView & { readonly keepsOtherCopies?: true })[];
  /** Explains which old data stays. */
  readonly notes: readonly string[];
};

type PruneOptions = {
  readonly all: boolean;
  readonly force: boolean;
  /** The volumes that the user has named. If there are none, all volumes are considered. */
  readonly names: readonly string[];
  /** If set, only the outdated copies on this node are deleted. */
  readonly node?: string | undefined;
};

export function selectForPrune(input: PruneInput, options: PruneOptions): PruneSelection {
  const selection = selectOnAllNodes(input, options);
  const { node } = options;
  if (node === undefined) return selection;
  const withStaleData = selection.withStaleData
    .filter(({ oldOn }) => oldOn?.includes(node) === true)
    .map((volume) => ({ ...volume, oldOn: [node], keepsOtherCopies: true as const }));
  return { ...selection, unused: [], withStaleData };
}

function selectOnAllNodes(input: PruneInput, { all, force, names }: PruneOptions): PruneSelection {
  const isNamed = ({ name, replaced }: VolumeView): boolean =>
    names.includes(name) || (replaced !== undefined && names.includes(replaced.volume));
  const isConsidered = (volume: VolumeView): boolean => names.length === 0 || isNamed(volume);
  const needsName = names.length === 0 && !force;
  const withoutServices = input.volumes
    .filter(isConsidered)
    .filter(
      ({ services = [], external, replaced, hold }) =>
        (all || replaced !== undefined) && services.length === 0 && !external && hold === undefined,
    );
  const inDoubt = withoutServices.filter(
    (volume) =>
      (volume.isDeclaredExternal === true ? names.length === 0 : needsName) && stillNeededNote(volume) !== undefined,
  );
  const candidates = withoutServices.filter((volume) => !inDoubt.includes(volume));
  const remaining = input.volumes.filter((volume) => !candidates.includes(volume));
  const lastCopyReason = (volume: VolumeView): string | undefined =>
    unavailableDataReason(input, volume) ?? (force ? undefined : emptiedDataReason(input, volume));
  const notes = new Set(inDoubt.flatMap((volume) => stillNeededNote(volume) ?? []));
  const isKept = (name: string, reason: string | undefined): boolean => {
    if (reason !== undefined) notes.add(`keeping the old data of ${name}: ${reason}`);
    return reason !== undefined;
  };

  const withOldCopies = remaining.filter((volume) => volume.oldOn !== undefined);
  const keptCopies = withOldCopies.flatMap((volume) => {
    const reasonForAll = lastCopyReason(volume);
    const reason = reasonForAll ?? (needsName ? copyWithOwnWritesReason(input, volume) : undefined);
    if (!(isConsidered(volume) ? isKept(volume.name, reason) : reason !== undefined)) return [];
    return reasonForAll === undefined ? { ...volume, oldOn: nodesWithOwnWrites(input, volume) } : volume;
  });
  const withStaleData = withOldCopies
    .filter(isConsidered)
    .flatMap((volume) => withoutKeptCopies(volume, keptCopies))
    .filter((volume) => !isKept(volume.name, neededByServiceReason(volume, keptCopies)));
  const unused = candidates.filter(({ name, replaced }) => {
    if (replaced === undefined) return true;
    const original = remaining.find((volume) => volume.name === replaced.volume);
    // `--all` asks for the deletion of data that no service uses, so it includes the replaced data of such volumes.
    if (original === undefined && all) return true;
    const nameReason = needsName ? ownWritesReason(name, name) : undefined;
    return !isKept(replaced.volume, (original && lastCopyReason(original)) ?? nameReason);
  });
  // `davit volume forget` sets `isForgotten`, and deleting a volume's old copies clears it. So a forgotten volume
  // without old copies is included too if all of its replaced data is deleted, only to clear that flag.
  const forgottenWithoutCopies = remaining.filter(({ name, oldOn, isForgotten }) => {
    const replacedData = input.volumes.filter(({ replaced }) => replaced?.volume === name);
    const losesAll = replacedData.length > 0 && replacedData.every((volume) => unused.includes(volume));
    return isForgotten === true && oldOn === undefined && losesAll;
  });
  return { unused, withStaleData: [...withStaleData, ...forgottenWithoutCopies], notes: [...notes] };
}

function withoutKeptCopies(volume: VolumeView, keptCopies: readonly VolumeView[]): PruneSelection["withStaleData"] {
  const keptOn = keptCopies.find(({ name }) => name === volume.name)?.oldOn;
  if (keptOn === undefined) return [volume];
  const oldOn = volume.oldOn?.filter((node) => !keptOn.includes(node)) ?? [];
  return oldOn.length === 0 ? [] : [{ ...volume, oldOn, keepsOtherCopies: true }];
}

/** Returns a note if a service may need the volume, although none mounts it. */
function stillNeededNote({
  name,
  replaced,
  formerServices,
  mayHaveUnknownServices,
  isDeclaredExternal,
}: VolumeView): string | undefined {
  const note = (reason: string): string => `keeping ${name}: ${reason}\n  to delete it: davit volume rm ${name}`;
  if (isDeclaredExternal === true) return note("its stack has declared it as external");
  if (formerServices !== undefined)
    return note(
      `${formerServices.join(", ")} used it until a deployment or a rollback, so it may have writes that exist nowhere else`,
    );
  return replaced === undefined && mayHaveUnknownServices === true
    ? note(
        "davit has found it on a host, or the coordinator was restored, so a stack that is not deployed yet may need it",
      )
    : undefined;
}

/** Returns the nodes whose old copy may have writes that the current data lacks. */
export function nodesWithOwnWrites(input: PruneInput, { name, oldOn = [] }: VolumeView): readonly string[] {
  return oldOn.filter((node) => sizeOf(input, name, node)?.isCoveredByCurrentData !== true);
}

/** Returns a reason to keep the old copies if one of them may have writes that the current data lacks. */
function copyWithOwnWritesReason(input: PruneInput, volume: VolumeView): string | undefined {
  const nodes = nodesWithOwnWrites(input, volume);
  return nodes.length === 0 ? undefined : ownWritesReason(`the copy on ${nodes.join(", ")}`, volume.name);
}

function ownWritesReason(data: string, name: string): string {
  return `${data} may have writes that the current data lacks\n  to delete it: davit volume prune ${name}`;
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

/**
 * Returns a reason if the volume's current data is in doubt, in transfer, missing or unreachable. The current data is
 * on `nodes`, or on `tiedTo` if a global service has separate data on further nodes.
 */
export function unavailableDataReason(input: PruneInput, volume: VolumeView): string | undefined {
  const { name, nodes, tiedTo = nodes, removedNodes = [], hold } = volume;
  if (hold !== undefined) return `${hold.reason}\n  ${hold.hint}`;
  if (volume.transfer !== undefined) return "a transfer of its data is in progress";
  const location = [...tiedTo, ...removedNodes].join(", ");
  // The sizes were measured just now, so they show a deletion or a failure that the coordinator has not noticed yet.
  const isMissing = volume.isMissing ?? tiedTo.some((node) => sizeOf(input, name, node)?.isMissing);
  const answers = (node: string): boolean => isNodeReady(input, node) && !sizeOf(input, name, node)?.isUnreachable;
  if (!isMissing && removedNodes.length === 0 && tiedTo.every(answers)) return undefined;
  const cause = isMissing ? `is gone from ${location}` : `is on ${location}, which does not answer`;
  return `its current data ${cause}, so the old data may be all that is left\n  to use an old copy: davit volume use ${name} --node NODE`;
}

/** Returns a reason if the volume's current data may have lost its earlier contents. */
function emptiedDataReason(input: PruneInput, volume: VolumeView): string | undefined {
  const { volumes, nowMs } = input;
  const { name, nodes, tiedTo = nodes, oldOn = [] } = volume;
  const measure = (data: string, node: string) => ({ node, ...sizeOf(input, data, node) });
  const oldSizes = [
    ...oldOn.map((node) => measure(name, node)),
    ...volumes
      .filter(({ replaced }) => replaced?.volume === name)
      .flatMap((other) => [...other.nodes, ...(other.removedNodes ?? [])].map((node) => measure(other.name, node))),
  ];
  const unmeasuredNodes = [...tiedTo.map((node) => measure(name, node)), ...oldSizes]
    .filter(({ bytes, isMissing }) => bytes === undefined && isMissing !== true)
    .map(({ node }) => node);
  const hasKeptCopy = volumes.some(
    ({ replaced }) =>
      replaced?.volume === volume.name && replaced.isKeptCopy && nowMs - Date.parse(replaced.at) < KEPT_COPY_WARNING_MS,
  );
  const causes = [
    volume.nodes.length === 0 && "it has no current data",
    volume.isForgotten === true &&
      "it may have started empty after davit volume forget, davit volume rm --keep-data or davit node rm --volumes",
    hasKeptCopy && "during the last day it has lost most of its data, or its second copy was changed by hand",
    describeShrinkage(input, volume.name, Math.max(0, ...oldSizes.map((size) => size.bytes ?? 0))) ?? false,
    unmeasuredNodes.length > 0 &&
      `davit cannot measure and compare the data on ${[...new Set(unmeasuredNodes)].join(", ")}`,
  ];
  const cause = causes.find((text) => text !== false);
  return (
    cause &&
    `${cause}, so the old data may be all that is left\n  to delete it anyway: davit volume prune ${volume.name} --force`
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
  if (currentBytes === undefined || oldBytes === 0 || currentBytes > oldBytes / 2) return undefined;
  return `the current data of ${volume} has only ${formatBytes(currentBytes)} instead of ${formatBytes(oldBytes)}`;
}

export function isNodeReady({ nodes }: PruneInput, node: string): boolean {
  return nodes.some(({ name, presence }) => name === node && presence === "ready");
}

function sizeOf({ sizes }: PruneInput, volume: string, node: string | undefined): VolumeSizeView | undefined {
  return sizes.find((size) => size.volume === volume && size.node === node);
}
