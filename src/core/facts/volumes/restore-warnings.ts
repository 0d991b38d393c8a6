// Builds the warnings for restoring a volume to another node: the volume's services may be unable to start there, or
// may lack newer data. Such a restore is not refused, because the user may change constraints or restore the other
// volumes afterwards. Pure.

import type { ServiceExplainView } from "#contract/services/services.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";

/** Describes a backup from before a promotion, an import, a restore or `volume use`. */
export const EARLIER_DATA_NOTE = "from before the volume's data was last replaced";

/** `placements` has one entry for each service that mounts the volume. `nodeRef` is a node's name, ID or ID prefix. */
export function restoreTargetWarnings(placements: readonly ServiceExplainView[], nodeRef: string): readonly string[] {
  return placements.flatMap(({ service, nodes }) => {
    const target = nodes.find(({ node }) => node === nodeRef) ?? nodes.find(({ nodeId }) => nodeId.startsWith(nodeRef));
    if (target?.unmetConstraint === undefined) return [];
    return `${service} cannot run on ${target.node}, because it has the constraint ${target.unmetConstraint}. With its data there, it stays down until you change that constraint and deploy, even if its own node returns`;
  });
}

/**
 * Warns if the volume's second copy (on another node) or an old copy is newer than its backup. Also warns about each
 * other volume of the same services that stays on a different node. In a volume's view, `tiedTo` (or else `nodes`) names
 * the nodes whose data the volume's services use.
 */
export function restoreDataWarnings(
  volume: VolumeView,
  volumes: readonly VolumeView[],
  node: string,
): readonly string[] {
  const { name, copy, backup, services = [], replica } = volume;
  const oldCopyWarnings = newerOldCopyWarnings(volume, backup?.lastAt, "the last backup");
  if ((volume.tiedTo ?? volume.nodes).includes(node)) return volume.isMissing === true ? oldCopyWarnings : [];
  const warnings = volumes.flatMap((other) => {
    const service = other.services?.find((user) => services.includes(user));
    const isOfOtherReplica = replica !== undefined && other.replica !== undefined && other.replica !== replica;
    const nodes = [...(other.tiedTo ?? other.nodes), ...(other.removedNodes ?? [])];
    if (other.id === volume.id || service === undefined || isOfOtherReplica) return [];
    const hasOnlySentFiles =
      other.folder !== undefined &&
      (other.lacksBackup ?? other.isBackupHidden ?? other.backup ?? other.copy) === undefined;
    if (nodes.length === 0 || nodes.includes(node) || hasOnlySentFiles) return [];
    const copyNote = other.copy?.at === undefined ? "" : `. Its second copy on ${other.copy.node} becomes old data`;
    return `${service} also mounts ${other.name}, which stays on ${nodes.join(", ")}. The service cannot start until that volume is on ${node} too${copyNote}`;
  });
  if (copy?.at === undefined || copy.at <= (backup?.lastAt ?? "") || volume.emptyOn?.includes(copy.node) === true)
    return [...oldCopyWarnings, ...warnings];
  return [
    `the second copy on ${copy.node} is newer than the last backup, and becomes old data. To use it instead, with the other volumes of its services: \`davit volume promote ${name}\``,
    ...oldCopyWarnings,
    ...warnings,
  ];
}

/** Warns of each old copy that a task has used after `time`, which is the time of the data called `source`. */
function newerOldCopyWarnings(
  { name, oldOn = [], lastUsed = [], emptyOn = [] }: VolumeView,
  time: string | undefined,
  source: string,
): readonly string[] {
  return lastUsed
    .filter(({ node, at }) => oldOn.includes(node) && !emptyOn.includes(node) && time !== undefined && at > time)
    .map(
      ({ node }) =>
        `the old data on ${node} is newer than ${source}. To use it instead: \`davit volume use ${name} --node ${node}\``,
    );
}
