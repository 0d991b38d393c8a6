// Builds the advice for a volume whose current data is unavailable. The best options are the volume's second copy (a
// regularly synced copy on another node) and its last backup, the newer one first. Next comes an old copy (outdated
// data that remains on a node), and last an empty volume. Pure.

import type { VolumeView } from "../../contract/volumes.ts";
import { formatRoundedDuration } from "../facts/rollouts.ts";

/** Returns the milliseconds since an ISO 8601 time. */
export type AgeMsOf = (time: string) => number;

/**
 * Returns the advice as a phrase that begins with the word "run". `node` is the value of `--node` in the suggested
 * `davit volume restore` and `davit volume forget` commands. If `node` is absent, the user chooses the node.
 */
export function recoveryAdvice(volume: VolumeView, ageMsOf: AgeMsOf, node?: string): string {
  const { name, copy, backup, oldOn = [], lastUsed = [] } = volume;
  const formatAge = (time: string): string =>
    formatRoundedDuration(Math.max(0, Math.round(ageMsOf(time) / 1_000)) * 1_000);
  const lastUseOf = (oldNode: string): string | undefined => lastUsed.find((entry) => entry.node === oldNode)?.at;
  const newestFirst = oldOn.toSorted((a, b) => (lastUseOf(b) ?? "").localeCompare(lastUseOf(a) ?? ""));
  const oldCopies = newestFirst.map((oldNode) => {
    const at = lastUseOf(oldNode);
    return `davit volume use ${name} --node ${oldNode} (an old copy${at === undefined ? "" : `, last used ${formatAge(at)} ago`})`;
  });
  const copyAndBackup = [
    ...(copy?.at === undefined
      ? []
      : [`davit volume promote ${name} (the second copy on ${copy.node}, ${formatAge(copy.at)} old)`]),
    ...(backup?.lastAt === undefined
      ? []
      : [
          `davit volume restore ${name} --node ${node ?? "NODE"} (the last backup, ${formatAge(backup.lastAt)} old${node === undefined ? repositoryCaveat(volume) : ""})`,
        ]),
  ];
  // These options are better than an empty volume.
  const recoveryOptions = [
    ...((backup?.lastAt ?? "") > (copy?.at ?? "") ? copyAndBackup.toReversed() : copyAndBackup),
    ...(backup?.repository === undefined || backup.lastAt !== undefined
      ? []
      : [`davit volume restore ${name} --node ${node ?? "NODE"} (if ${backup.repository} has a backup)`]),
    ...oldCopies,
  ];
  const forgetCommand = `davit volume forget ${name}${node === undefined ? "" : ` --node ${node}`}`;
  const advice =
    recoveryOptions.length === 0
      ? `run ${forgetCommand} (an empty volume: davit knows of no other copy and no backup)`
      : `run ${recoveryOptions.join(", or ")}. As a last resort, run ${forgetCommand} (an empty volume)`;
  return copy === undefined || copy.at !== undefined ? advice : `${advice}. ${firstCopyAdvice(name, copy.node)}`;
}

/** Tells the user where davit keeps the partial data of a second copy whose first sync never finished. */
export function firstCopyAdvice(volume: string, node: string): string {
  return `If a part of the first copy has arrived on ${node}, davit then keeps it as ${volume}.replaced-ID-unfinished`;
}

/**
 * Returns a warning if the backups may be stored on the same node as the volume's unavailable data. `tiedTo` names the
 * nodes whose data the volume's services use.
 */
function repositoryCaveat({ backup, nodes, removedNodes = [], tiedTo = nodes }: VolumeView): string {
  const repository = backup?.repository ?? "";
  if (repository.startsWith("/")) return `, if ${repository} is a share that NODE has too`;
  const node = [...tiedTo, ...removedNodes].find((name) => repository.startsWith(`${name}:`));
  return node === undefined ? "" : `, but it is on ${node} too`;
}
