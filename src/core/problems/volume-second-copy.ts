// Finds the problems of a volume's second copy: no node can take it, or its last sync has failed. Pure.

import type { VolumeView } from "#contract/volumes/volumes.ts";
import type { ProblemDetails } from "./problem.ts";
import { nodesWithOldData, secondCopyOf, sharesService } from "./volume-state.ts";

export function unplacedSecondCopyProblem(
  volume: VolumeView,
  allVolumes: readonly VolumeView[],
): ProblemDetails | undefined {
  const { noCopyReason } = volume;
  if (noCopyReason === undefined) return undefined;
  const secondCopy = secondCopyOf(volume);
  return {
    kind: "volume_copy_unplaced",
    severity: "warning",
    summary: secondCopy.kind === "none" ? "has no second copy" : `cannot use its second copy on ${secondCopy.node}`,
    reason: noCopyReason,
    remedy: unplacedSecondCopyRemedy(volume, allVolumes),
  };
}

export function failedSyncProblem(volume: VolumeView): ProblemDetails | undefined {
  const secondCopy = secondCopyOf(volume);
  if (secondCopy.kind === "none" || secondCopy.lastSyncError === undefined) return undefined;
  return {
    kind: "volume_copy_failed",
    severity: "warning",
    summary: `cannot ${secondCopy.kind === "never_synced" ? "create" : "update"} its second copy on ${secondCopy.node}`,
    reason: secondCopy.lastSyncError,
    remedy: "Remove the cause; davit tries again by itself.",
  };
}

function unplacedSecondCopyRemedy(volume: VolumeView, allVolumes: readonly VolumeView[]): string {
  const { name, nodes, tiedTo = [] } = volume;
  if (nodes.length > 1)
    return `Run \`davit volume use ${name} --node ${tiedTo[0] ?? "NODE"}\`, which turns the data on the other nodes into old data, or remove x-davit.copies.`;
  const volumesToPrune = volumesCopiedTogether(volume, allVolumes).filter((one) => nodesWithOldData(one).length > 0);
  const otherWays = "another node on which its services can run, or remove x-davit.copies";
  if (volumesToPrune.length === 0) return `Provide ${otherWays}.`;
  const names = [...new Set(volumesToPrune.map((one) => one.name))].join(" ");
  return `If the old data has no writes that you need, delete it with \`davit volume prune ${names}\`, or on one node with --node NODE. Or provide ${otherWays}.`;
}

/** The volumes of one replica of a service are copied to the same node, so old data of any of them is in the way. */
function volumesCopiedTogether(volume: VolumeView, allVolumes: readonly VolumeView[]): readonly VolumeView[] {
  return [volume, ...allVolumes.filter((other) => other.replica === volume.replica && sharesService(volume, other))];
}
