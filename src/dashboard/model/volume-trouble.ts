// Derives what is wrong with a volume, and whether one action mends it. Pure.

import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type Cluster, problemsOf } from "./cluster.ts";
import { problemTone, type Status } from "./status.ts";

export type VolumeTrouble = {
  readonly status: Status;
  readonly remedy: "promote" | "restore" | "backup" | undefined;
};

export function volumeTrouble(cluster: Cluster, volume: VolumeView): VolumeTrouble | undefined {
  const loss = volume.hold === undefined ? describeLoss(cluster, volume) : undefined;
  if (loss !== undefined) {
    const fallback = (volume.protection?.last ?? volume.backup?.repository) === undefined ? undefined : "restore";
    return { status: ["bad", loss], remedy: volume.copy?.at === undefined ? fallback : "promote" };
  }
  const problem = problemsOf(cluster).find(({ subject }) => subject.kind === "volume" && subject.name === volume.name);
  if (problem === undefined) return undefined;
  const needsBackup =
    problem.kind === "volume_backup_lacks_key" ||
    (problem.kind === "volume_backup_failed" && problem.operation === "backup");
  return { status: [problemTone(problem), problem.summary], remedy: needsBackup ? "backup" : undefined };
}

export function describeLoss(cluster: Cluster, { nodes, removedNodes, isMissing }: VolumeView): string | undefined {
  if (isMissing === true) return "data not found";
  if (removedNodes !== undefined) return `${removedNodes.join(", ")} was removed`;
  const lostNode = [...cluster.nodes.values()].find(
    ({ name, presence }) => presence === "lost" && nodes.includes(name),
  );
  return lostNode && `${lostNode.name} is lost`;
}
