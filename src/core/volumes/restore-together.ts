// Decides what a restore of several volumes may do. Each volume gets its data in a step of its own, so their services must
// be unable to start between those steps. Pure.

import type { VolumeView } from "#contract/volumes/volumes.ts";
import { knownBackupTime } from "../backups/volume-backups.ts";
import { DavitError } from "../base/errors.ts";

/** `node` is the target, if the user has named one. A service waits for a volume whose data is elsewhere or gone. */
export function checkServicesWait(
  volumes: readonly VolumeView[],
  node: string | undefined,
  activeServices: readonly string[],
): void {
  for (const { id, name, nodes, removedNodes = [], isMissing, services = [] } of volumes) {
    const isElsewhere = node !== undefined && nodes.length + removedNodes.length > 0 && !nodes.includes(node);
    if (isMissing === true || isElsewhere) continue;
    const service = services.find(
      (one) =>
        activeServices.includes(one) && volumes.some((other) => other.id !== id && other.services?.includes(one)),
    );
    if (service !== undefined)
      throw new DavitError(
        "conflict",
        `cannot restore these volumes together: ${service} could start before ${name} has its restored data`,
        {
          hint: `first run \`davit stop ${service}\`, or leave out ${name}. If its node is lost, name another one with --node`,
        },
      );
  }
}

/** Whether nothing is known to be left of the volume's data: its node does not answer, and it has no copy or backup. */
export function isBeyondRecovery(
  { nodes, removedNodes = [], copy, backup }: VolumeView,
  readyNodes: readonly string[],
): boolean {
  const isLost = nodes.length + removedNodes.length > 0 && !nodes.some((node) => readyNodes.includes(node));
  return isLost && (copy?.at ?? knownBackupTime(backup) ?? backup?.missing) === undefined;
}

/** Whether `volume adopt` on this node could bring back old data, of this volume or of another one of its node. */
export function mayAdoptOldData(volume: VolumeView, all: readonly VolumeView[], node: string): boolean {
  return all
    .filter(({ nodes }) => nodes.join() === volume.nodes.join())
    .some(({ oldOn = [], otherDataOn = [], copy }) => [...oldOn, ...otherDataOn, copy?.node].includes(node));
}
