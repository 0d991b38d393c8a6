// Decides which volumes leave a node together, and in which order to try the other nodes for them. Pure.

import type { NodeView } from "#contract/nodes/nodes.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { compareText } from "#core/base/compare.ts";

export type MovingVolume = Pick<VolumeView, "name" | "stack" | "services" | "replica" | "nodes"> &
  Pick<VolumeView, "oldOn" | "otherDataOn" | "backup">;
type Candidate = Pick<NodeView, "name" | "availability" | "presence" | "tasks">;

/** Groups the volumes of a stack or a service. The replicas of a service are meant to be apart, so they form no group. */
export function groupVolumes<Volume extends MovingVolume>(volumes: readonly Volume[]): readonly (readonly Volume[])[] {
  let groups: readonly (readonly Volume[])[] = [];
  for (const volume of volumes) {
    const joined = groups.filter((group) => group.some((other) => belongTogether(volume, other)));
    groups = [...groups.filter((group) => !joined.includes(group)), [...joined.flat(), volume]];
  }
  return groups;
}

function belongTogether(a: MovingVolume, b: MovingVolume): boolean {
  if (a.replica === undefined && b.replica === undefined)
    return shareService(a, b) || (a.stack !== undefined && a.stack === b.stack);
  return shareService(a, b) && (a.replica ?? b.replica) === (b.replica ?? a.replica);
}

function areReplicas(a: MovingVolume, b: MovingVolume): boolean {
  return shareService(a, b) && !belongTogether(a, b);
}

function shareService(a: MovingVolume, b: MovingVolume): boolean {
  return a.services?.some((service) => b.services?.includes(service)) === true;
}

export type TargetInput = {
  readonly from: string;
  readonly group: readonly MovingVolume[];
  /** The cluster's volumes. Those of earlier groups have their targets as `nodes`. */
  readonly allVolumes: readonly MovingVolume[];
  readonly nodes: readonly Candidate[];
  /** The coordinator's choices for the single volumes. It knows nothing of the other planned moves. */
  readonly suggested: readonly string[];
  /** The target of each earlier group, once for each of its services. */
  readonly planned: readonly string[];
  /** The node of the primary coordinator. It is the last among equals. */
  readonly primary?: string | undefined;
};

/** Returns the nodes that may take the whole group, the best first. As in a single move, old data excludes a node. */
export function rankTargets(input: TargetInput): readonly string[] {
  const { from, group, allVolumes, nodes, suggested, planned, primary } = input;
  const excluded = [from, ...group.flatMap(({ oldOn = [], otherDataOn = [] }) => [...oldOn, ...otherDataOn])];
  // An interrupted drain has moved these already.
  const movedAhead = allVolumes.filter(
    (other) => other.oldOn?.includes(from) === true && group.some((volume) => belongTogether(volume, other)),
  );
  const otherReplicas = allVolumes.filter((other) => group.some((volume) => areReplicas(volume, other)));
  const scoreOf = ({ name, tasks }: Candidate): readonly number[] => [
    Number(!movedAhead.some((volume) => volume.nodes.includes(name))),
    otherReplicas.filter((volume) => volume.nodes.includes(name)).length,
    Number(group.some(({ backup }) => backup?.repository?.startsWith(`${name}:`))),
    Number(!suggested.includes(name) || planned.includes(name) || name === primary),
    tasks + planned.filter((target) => target === name).length,
    Number(name === primary),
  ];
  return nodes
    .filter(
      ({ name, availability, presence }) =>
        availability === "active" && presence === "ready" && !excluded.includes(name),
    )
    .map((node) => ({ name: node.name, score: scoreOf(node) }))
    .toSorted((a, b) => compareScores(a.score, b.score) || compareText(a.name, b.name))
    .map(({ name }) => name);
}

function compareScores(a: readonly number[], b: readonly number[]): number {
  return a.map((value, index) => value - (b[index] ?? 0)).find((difference) => difference !== 0) ?? 0;
}
