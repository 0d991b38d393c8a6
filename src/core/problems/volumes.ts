// Finds the problems of a volume: data on a removed node, and failures of moves, replica syncs and deletions.
// A replica is the volume's standby copy on a second node. In a `VolumeView`, `copy` is that replica, and `oldOn` lists
// the nodes that have outdated copies. Pure.

import type { ClusterProblem } from "../../contract/status.ts";
import type { VolumeDeletionView, VolumeView } from "../../contract/volumes.ts";
import { describeOutsidePaths, OUTSIDE_PATHS_ADVICE } from "../facts/outside-paths.ts";
import { KEPT_COPY_WARNING_MS } from "../volumes/data-risk.ts";
import { commandToBringBack } from "../volumes/same-moment.ts";
import { type AgeMsOf, otherVolumesCaveat, recoveryAdvice, type RecoveryContext } from "../volumes/data-advice.ts";
import { type ProblemDetails, createProblem, subjectOf } from "./problem.ts";
import { volumeBackupProblems } from "./volume-backups.ts";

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
    blockedVolumeProblem(volume),
    missingDataProblem(volume, ageMsOf),
    removedNodeProblem(volume, ageMsOf, options),
    outsideDataProblem(volume),
    keptCopyProblem(volume, ageMsOf, allVolumes),
    oldCopyWritesProblem(volume, allVolumes),
    unplacedReplicaProblem(volume, allVolumes),
    moveProblem(volume),
    replicaProblem(volume),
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

/** Reports a blocked volume: davit starts no new tasks that mount the volume. The field `hold` has the reason. */
function blockedVolumeProblem({ hold: blockReason }: VolumeView): ProblemDetails | undefined {
  if (blockReason === undefined) return undefined;
  return {
    kind: "volume_on_hold",
    severity: "error",
    summary: "cannot be used by new tasks",
    reason: blockReason.reason,
    remedy: `${blockReason.hint.charAt(0).toUpperCase()}${blockReason.hint.slice(1)}.`,
  };
}

function missingDataProblem(volume: VolumeView, ageMsOf: AgeMsOf): ProblemDetails | undefined {
  const { name, isMissing, missingOn = [], tiedTo, nodes, services = [] } = volume;
  const [node] = isMissing === true ? (tiedTo ?? nodes) : missingOn;
  if (node === undefined) return undefined;
  const advice =
    isMissing === true
      ? recoveryAdvice(volume, ageMsOf, { node })
      : `bring its data back with davit volume import ${name} --node ${node} < FILE, or let the global service start there without it: davit volume adopt ${name} --node ${node}`;
  const removal = services.length === 0 ? ` No service uses it. If it is not needed, run davit volume rm ${name}.` : "";
  return {
    kind: "volume_data_missing",
    severity: "error",
    summary: `is gone from ${node}`,
    reason:
      "the node no longer has its data, and davit has no record of why. Possible causes are a disk that is not mounted, docker volume rm or prune on the host, an import or a restore with --delete-previous that has not finished, and a deletion with davit that a restored coordinator does not know of",
    remedy: `To go on, ${advice}.${removal}`,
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

function keptCopyProblem(
  { name, replaced }: VolumeView,
  ageMsOf: AgeMsOf,
  allVolumes: readonly VolumeView[],
): ProblemDetails | undefined {
  if (replaced?.isKeptCopy !== true || ageMsOf(replaced.at) >= KEPT_COPY_WARNING_MS) return undefined;
  const entry = allVolumes.flatMap(({ replacedData = [] }) => replacedData).find((data) => data.name === name);
  return {
    kind: "volume_copy_kept",
    severity: "warning",
    summary: `has data that ${replaced.volume} no longer has`,
    reason: `most of the data of ${replaced.volume} was deleted or rewritten, its disk went back to an earlier state, or somebody changed the second copy by hand, so davit has set the second copy aside as old data`,
    remedy: `To get that data back, run ${commandToBringBack(name, entry?.sameMoment)}. If it is not needed, run davit volume rm ${name}.`,
  };
}

/** While the volume is on hold or its current data is gone, the problem about that names the old copies. */
function oldCopyWritesProblem(volume: VolumeView, allVolumes: readonly VolumeView[]): ProblemDetails | undefined {
  const { name, nodes, oldCopyWrites = [], hold, isMissing } = volume;
  const [first] = oldCopyWrites;
  if (first === undefined || hold !== undefined || isMissing === true) return undefined;
  const formatTime = (time: string): string => `${time.slice(0, 10)} ${time.slice(11, 19)} UTC`;
  const current = nodes.length === 0 ? "the current data" : `the current data on ${nodes.join(", ")}`;
  const reasons = oldCopyWrites.map(({ node, since, until }) => {
    const end = until === undefined ? "until its task there ended" : `until ${formatTime(until)}`;
    return since === undefined
      ? `the old data on ${node} was in use ${end}, and ${current} does not continue it`
      : `${current} lacks what was written on ${node} from ${formatTime(since)} ${end}`;
  });
  const { node } = first;
  const wayBack = lacksOtherVolume(node, volume, allVolumes)
    ? `To go back to it, run davit volume import ${name} < old.tar; the current data then stays as old data. Its services cannot return to that node, which lacks another of their volumes.`
    : `To go back to it, run davit volume use ${name} --node ${node}; the current data then becomes old data${otherVolumesCaveat(volume, node)}. To take back this volume alone, without the others of its services, import that archive.`;
  return {
    kind: "volume_old_copy_has_writes",
    severity: "warning",
    summary: `may have writes that are only in its old data on ${oldCopyWrites.map((copy) => copy.node).join(", ")}`,
    reason: reasons.join("; "),
    remedy: `To look at the old data, run davit volume export ${name} --node ${node} > old.tar. ${wayBack} If it is not needed, delete it with davit volume prune ${name} --node ${node}.`,
  };
}

/** Whether the volume's services need other data that this node does not have, so that `volume use` is refused. */
function lacksOtherVolume(node: string, volume: VolumeView, allVolumes: readonly VolumeView[]): boolean {
  return allVolumes.some(
    ({ id, services = [], nodes, oldOn = [], copy }) =>
      id !== volume.id &&
      services.some((service) => volume.services?.includes(service)) &&
      nodes.some((other) => volume.nodes.includes(other)) &&
      ![...nodes, ...oldOn, copy?.at && copy.node].includes(node),
  );
}

function unplacedReplicaProblem(volume: VolumeView, allVolumes: readonly VolumeView[]): ProblemDetails | undefined {
  const { copy: replica, noCopyReason } = volume;
  if (noCopyReason === undefined) return undefined;
  return {
    kind: "volume_copy_unplaced",
    severity: "warning",
    summary: replica === undefined ? "has no second copy" : `cannot use its second copy on ${replica.node}`,
    reason: noCopyReason,
    remedy: unplacedReplicaRemedy(volume, allVolumes),
  };
}

function unplacedReplicaRemedy(volume: VolumeView, allVolumes: readonly VolumeView[]): string {
  const { name, nodes, tiedTo = [], services = [] } = volume;
  if (nodes.length > 1)
    return `Run davit volume use ${name} --node ${tiedTo[0] ?? "NODE"}, which turns the data on the other nodes into old data, or remove x-davit.copies.`;
  // The volumes of a service are copied together, so an old copy of any of them is in the way.
  const together = allVolumes.filter(
    (other) => other.replica === volume.replica && other.services?.some((one) => services.includes(one)),
  );
  const names = [...new Set([volume, ...together].flatMap((one) => (one.oldOn === undefined ? [] : one.name)))].join(
    " ",
  );
  return `${names === "" ? "Provide" : `If the old data has no writes that you need, delete it with davit volume prune ${names}, or on one node with --node NODE. Or provide`} another node on which its services can run, or remove x-davit.copies.`;
}

function removedNodeProblem(
  volume: VolumeView,
  ageMsOf: AgeMsOf,
  { addHostCommand, ...context }: RemovedNodeOptions,
): ProblemDetails | undefined {
  const { name, removedNodes: nodes = [], replaced, services = [] } = volume;
  if (nodes.length === 0) return undefined;
  const advice =
    replaced !== undefined && services.length === 0
      ? `run davit volume rm ${name} --keep-data: it holds only old data of ${replaced.volume}`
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

/** Reports a failed transfer. Without a source node (`from`), the transfer is an import of uploaded data. */
function moveProblem({ name, transfer }: VolumeView): ProblemDetails | undefined {
  if (transfer?.message === undefined) return undefined;
  const { from, to, message } = transfer;
  const cancelHint = from === undefined ? "" : ` To cancel the move, run davit volume move ${name} ${from}.`;
  return {
    kind: "volume_move_failed",
    severity: "warning",
    summary: from === undefined ? `cannot take its new data on ${to}` : `cannot move from ${from} to ${to}`,
    reason: message,
    remedy: `Remove the cause; davit tries again by itself.${cancelHint}`,
  };
}

/**
 * Reports a failed sync of the volume's replica on a second node. `at` is the time of the replica's data, and is absent
 * before the first sync.
 */
function replicaProblem({ copy: replica }: VolumeView): ProblemDetails | undefined {
  if (replica?.message === undefined) return undefined;
  return {
    kind: "volume_copy_failed",
    severity: "warning",
    summary: `cannot ${replica.at === undefined ? "create" : "update"} its second copy on ${replica.node}`,
    reason: replica.message,
    remedy: "Remove the cause; davit tries again by itself.",
  };
}
