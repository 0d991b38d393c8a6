// Lists all problems of a volume. This file finds those of its current data, its transfers and its deletion. The
// neighbouring files find those of its second copy, its old data and its backups. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { VolumeDeletionView, VolumeView } from "#contract/volumes/volumes.ts";
import { describeOutsidePaths, OUTSIDE_PATHS_ADVICE } from "../facts/volumes/outside-paths.ts";
import { type AgeMsOf, recoveryAdvice, type RecoveryContext } from "../volumes/data-advice.ts";
import { type ProblemDetails, createProblem, subjectOf } from "./problem.ts";
import { volumeBackupProblems } from "./volume-backups.ts";
import { setAsideCopyProblem, oldDataWritesProblem } from "./volume-old-data.ts";
import { failedSyncProblem, unplacedSecondCopyProblem } from "./volume-second-copy.ts";
import { dataLossOf, transferOf } from "./volume-state.ts";

/** The ways to go on if a volume's node was removed. */
export type RemovedNodeOptions = RecoveryContext & { readonly addHostCommand?: string | undefined };

export function volumeProblems(
  volume: VolumeView,
  ageMsOf: AgeMsOf,
  allVolumes: readonly VolumeView[] = [],
  options: RemovedNodeOptions = {},
): readonly ClusterProblem[] {
  const subject = subjectOf("volume", volume);
  return [
    onHoldProblem(volume),
    missingDataProblem(volume, ageMsOf),
    removedNodeProblem(volume, ageMsOf, options),
    outsideDataProblem(volume),
    setAsideCopyProblem(volume, ageMsOf, allVolumes),
    oldDataWritesProblem(volume, allVolumes),
    unplacedSecondCopyProblem(volume, allVolumes),
    failedTransferProblem(volume),
    failedSyncProblem(volume),
    ...volumeBackupProblems(volume, ageMsOf),
  ]
    .filter((details) => details !== undefined)
    .map((details) => createProblem(subject, details, "operation" in details ? details.operation : undefined));
}

/**
 * Reports the nodes on which deleting a volume's data failed. A removed volume has no ID any more, so its name is used
 * as the ID.
 */
export function deletionProblems(
  { volume: name, stack, nodes }: VolumeDeletionView,
  volumes: readonly VolumeView[],
): readonly ClusterProblem[] {
  const removedVolume = { id: name, name, ...(stack === undefined ? {} : { stack }) };
  const subject = subjectOf("volume", volumes.find((volume) => volume.name === name) ?? removedVolume);
  return nodes.flatMap(({ node, failure }) => {
    if (failure === undefined) return [];
    const details: ProblemDetails = {
      kind: "volume_deletion_failed",
      severity: "warning",
      summary: `has old data on ${node} that cannot be deleted`,
      reason: failure,
      remedy: "Remove the cause; davit tries again by itself.",
    };
    return [createProblem(subject, details, node)];
  });
}

function onHoldProblem({ hold }: VolumeView): ProblemDetails | undefined {
  if (hold === undefined) return undefined;
  return {
    kind: "volume_on_hold",
    severity: "error",
    summary: "cannot be used by new tasks",
    reason: hold.reason,
    remedy: `${hold.hint.charAt(0).toUpperCase()}${hold.hint.slice(1)}.`,
  };
}

function missingDataProblem(volume: VolumeView, ageMsOf: AgeMsOf): ProblemDetails | undefined {
  const loss = dataLossOf(volume);
  if (loss.kind === "none" || loss.node === undefined) return undefined;
  const { name, services = [] } = volume;
  const { node } = loss;
  const advice =
    loss.kind === "current_data"
      ? recoveryAdvice(volume, ageMsOf, { node })
      : `bring its data back with \`davit volume import ${name} --node ${node} < FILE\`, or let the global service start there without it: \`davit volume adopt ${name} --node ${node}\``;
  const removal =
    services.length === 0 ? ` No service uses it. If it is not needed, run \`davit volume rm ${name}\`.` : "";
  return {
    kind: "volume_data_missing",
    severity: "error",
    summary: `is gone from ${node}`,
    reason:
      "the node no longer has its data, and davit has no record of why. Possible causes are a disk that is not mounted, docker volume rm or prune on the host, an import or a restore with --delete-previous that has not finished, and a deletion with davit that a restored coordinator does not know of",
    remedy: `To go on, ${advice}.${removal}`,
  };
}

function removedNodeProblem(
  volume: VolumeView,
  ageMsOf: AgeMsOf,
  { addHostCommand, ...context }: RemovedNodeOptions,
): ProblemDetails | undefined {
  const { name, removedNodes: nodes = [], replaced, services = [] } = volume;
  if (nodes.length === 0) return undefined;
  const isUnusedOldData = replaced !== undefined && services.length === 0;
  const advice = isUnusedOldData
    ? `run \`davit volume rm ${name} --keep-data\`: it holds only old data of ${replaced.volume}`
    : recoveryAdvice(volume, ageMsOf, context);
  return {
    kind: "volume_node_removed",
    severity: "warning",
    summary: "has data on a removed node",
    reason: `its data is on ${nodes.join(", ")}, which ${nodes.length === 1 ? "was" : "were"} removed`,
    remedy:
      addHostCommand === undefined
        ? `To go on, ${advice}.`
        : `To use the data, add the host again: ${addHostCommand}. If the host is gone for good, ${advice}.`,
    nodes,
  };
}

function outsideDataProblem({ outsidePaths }: VolumeView): ProblemDetails | undefined {
  if (outsidePaths === undefined) return undefined;
  return {
    kind: "volume_data_outside",
    severity: "warning",
    summary: "lacks some of its service's data",
    reason: `${describeOutsidePaths(outsidePaths)}. No backup or second copy has them, and a task on another node starts without them`,
    remedy: `To keep them, ${OUTSIDE_PATHS_ADVICE}.`,
  };
}

function failedTransferProblem(volume: VolumeView): ProblemDetails | undefined {
  const transfer = transferOf(volume);
  if (transfer.kind === "none" || transfer.lastError === undefined) return undefined;
  const isMove = transfer.kind === "move";
  const cancelHint = isMove ? ` To cancel the move, run \`davit volume move ${volume.name} ${transfer.from}\`.` : "";
  return {
    kind: "volume_move_failed",
    severity: "warning",
    summary: isMove
      ? `cannot move from ${transfer.from} to ${transfer.to}`
      : `cannot take its new data on ${transfer.to}`,
    reason: transfer.lastError,
    remedy: `Remove the cause; davit tries again by itself.${cancelHint}`,
  };
}
