// Builds the warnings for continuing with a volume's second copy: what that copy lacks, and where newer data is. Pure.

import type { NodeView } from "#contract/nodes/nodes.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";

type Surroundings = {
  readonly volumes: readonly VolumeView[];
  readonly nodes: readonly NodeView[];
  readonly formatAge: (time: string) => string;
};

/** Volumes that are copied together have second copies of the same moment, and are promoted together. */
export function volumesCopiedWith(volumes: readonly VolumeView[], id: string): readonly VolumeView[] {
  const keyOf = ({ nodes, copy }: VolumeView): string => JSON.stringify([nodes, copy?.node, copy?.at]);
  const key = volumes.filter((volume) => volume.id === id).map(keyOf)[0];
  return volumes.filter((other) => other.id !== id && keyOf(other) === key);
}

export function promotionWarnings(volume: VolumeView, { volumes, nodes, formatAge }: Surroundings): readonly string[] {
  const { id, name, copy, backup, transfer } = volume;
  if (copy?.at === undefined) return [];
  const warnings =
    volume.isMissing === true
      ? []
      : volumesCopiedWith(volumes, id).map(
          (other) => `${other.name} goes back to its second copy too, and its newer data stays as old data`,
        );
  if (backup?.lastAt !== undefined && backup.lastAt > copy.at) {
    const isReady = nodes.some((node) => node.name === copy.node && node.presence === "ready");
    warnings.push(
      `the last backup is ${formatAge(backup.lastAt)} old, so it may have some of those writes. To use it instead: \`davit volume restore ${name} --node ${isReady ? copy.node : "NODE"}\``,
    );
  }
  if (transfer?.from !== undefined && volume.isMissing !== true)
    warnings.push(
      `the unfinished move may have brought some of those writes to ${transfer.to}. davit keeps them there as ${name}.replaced-ID-unfinished, which may be incomplete`,
    );
  return warnings;
}
