// Warns when old data of a volume may have contents that its current data lacks, and says how to get them back. Pure.

import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type AgeMsOf, otherVolumesCaveat } from "../volumes/data-advice.ts";
import { KEPT_COPY_WARNING_MS } from "../volumes/data-risk.ts";
import { commandToBringBack } from "../volumes/same-moment.ts";
import type { ProblemDetails } from "./problem.ts";
import { dataLossOf, nodesWithOldData, secondCopyOf, sharesService } from "./volume-state.ts";

type OldDataWrites = NonNullable<VolumeView["oldCopyWrites"]>[number];

export function setAsideCopyProblem(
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
    remedy: `To get that data back, run ${commandToBringBack(name, entry?.sameMoment)}. If it is not needed, run \`davit volume rm ${name}\`.`,
  };
}

export function oldDataWritesProblem(
  volume: VolumeView,
  allVolumes: readonly VolumeView[],
): ProblemDetails | undefined {
  const { name, oldCopyWrites: writes = [] } = volume;
  const [first] = writes;
  const isNamedByOtherProblem = volume.hold !== undefined || dataLossOf(volume).kind === "current_data";
  if (first === undefined || isNamedByOtherProblem) return undefined;
  const { node } = first;
  const wayBack = lacksOtherVolume(node, volume, allVolumes)
    ? `To go back to it, run \`davit volume import ${name} < old.tar\`; the current data then stays as old data. Its services cannot return to that node, which lacks another of their volumes.`
    : `To go back to it, run \`davit volume use ${name} --node ${node}\`; the current data then becomes old data${otherVolumesCaveat(volume, node)}. To take back this volume alone, without the others of its services, import that archive.`;
  return {
    kind: "volume_old_copy_has_writes",
    severity: "warning",
    summary: `may have writes that are only in its old data on ${writes.map((one) => one.node).join(", ")}`,
    reason: writes.map((one) => describeWrites(one, volume)).join("; "),
    remedy: `To look at the old data, run \`davit volume export ${name} --node ${node} > old.tar\`. ${wayBack} If it is not needed, delete it with \`davit volume prune ${name} --node ${node}\`.`,
  };
}

function describeWrites({ node, since, until }: OldDataWrites, { nodes }: VolumeView): string {
  const formatTime = (time: string): string => `${time.slice(0, 10)} ${time.slice(11, 19)} UTC`;
  const current = nodes.length === 0 ? "the current data" : `the current data on ${nodes.join(", ")}`;
  const end = until === undefined ? "until its task there ended" : `until ${formatTime(until)}`;
  return since === undefined
    ? `the old data on ${node} was in use ${end}, and ${current} does not continue it`
    : `${current} lacks what was written on ${node} from ${formatTime(since)} ${end}`;
}

/** Whether the volume's services need other data that this node does not have, so that `volume use` is refused. */
function lacksOtherVolume(node: string, volume: VolumeView, allVolumes: readonly VolumeView[]): boolean {
  const sharesNode = (other: VolumeView): boolean => other.nodes.some((one) => volume.nodes.includes(one));
  return allVolumes
    .filter((other) => other.id !== volume.id && sharesService(volume, other) && sharesNode(other))
    .some((other) => !nodesWithAnyData(other).includes(node));
}

function nodesWithAnyData(volume: VolumeView): readonly string[] {
  const secondCopy = secondCopyOf(volume);
  return [...volume.nodes, ...nodesWithOldData(volume), ...(secondCopy.kind === "synced" ? [secondCopy.node] : [])];
}
