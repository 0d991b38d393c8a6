// Builds the warnings for continuing with a volume's second copy: what that copy lacks, and where newer data is. Pure.

import type { NodeView } from "#contract/nodes/nodes.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { newerOldCopyWarnings } from "./restore-warnings.ts";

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
  const warnings = volumesCopiedWith(volumes, id)
    .filter(({ isMissing }) => isMissing !== true)
    .map(
      (other) =>
        `${other.name} goes back to its second copy too, and its newer data stays as old data. To bring that back while its node answers: davit volume export ${other.name} --node ${other.nodes[0] ?? "NODE"} > old.tar, then davit volume import ${other.name} < old.tar`,
    );
  if (copy.isOfEarlierData === true)
    warnings.push("that copy is from before the last import or restore, so it has none of that data");
  if (volume.emptyOn?.includes(copy.node) === true)
    warnings.push(`that copy is EMPTY, because ${name} had no files when it was made`);
  warnings.push(...newerOldCopyWarnings(volume, copy.at, "the second copy"));
  if (backup?.lastAt !== undefined && backup.lastAt > copy.at) {
    const isReady = nodes.some((node) => node.name === copy.node && node.presence === "ready");
    warnings.push(
      `the last backup is ${formatAge(backup.lastAt)} old, so it may have some of those writes. To use it instead: davit volume restore ${name} --node ${isReady ? copy.node : "NODE"}`,
    );
  }
  if (transfer?.from !== undefined && volume.isMissing !== true)
    warnings.push(
      `the unfinished move may have brought some of those writes to ${transfer.to}. davit keeps them there as ${name}.replaced-ID-unfinished, which may be incomplete`,
    );
  return warnings;
}
