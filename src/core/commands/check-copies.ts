// Validates the settings for volume replicas (`x-davit.copies`), which keep a volume's data on a second node. Pure.

import { whyNotCopied } from "../facts/volume-transfers.ts";
import type { StackSpec } from "../model/service-spec.ts";
import { DEFAULT_COPY_EVERY_MS } from "../model/volume-copy.ts";
import { type Fault, invalid } from "./fault.ts";

/** Each sync scans all files of the volume on both nodes. */
const MIN_COPY_EVERY_MS = 60_000;

export function copyFaults({ services, volumes }: StackSpec): readonly Fault[] {
  return volumes.flatMap((volume) => {
    if (volume.copy === undefined) return [];
    const where = `volumes.${volume.name}`;
    const why = whyNotCopied(volume);
    if (why !== undefined) return [invalid(where, `x-davit.copies: davit cannot copy the data: ${why}`)];
    const { everyMs = DEFAULT_COPY_EVERY_MS } = volume.copy;
    const isEverywhere = services.some(
      ({ mode, template }) =>
        mode.kind.startsWith("global") &&
        template.container.mounts.some((mount) => mount.kind === "volume" && mount.volume === volume.name),
    );
    return [
      ...(isEverywhere ? [invalid(where, "x-davit.copies: a global service has separate data on each node")] : []),
      ...(everyMs < MIN_COPY_EVERY_MS ? [invalid(where, "x-davit.copy_every is too short: the minimum is 1m")] : []),
    ];
  });
}
