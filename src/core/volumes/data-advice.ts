// Builds the advice for a volume whose current data is unavailable. The options are the volume's second copy (a regularly
// synced copy on another node), its last backup, and its old copies (outdated data that remains on a node). The newest
// that can be reached is recommended. The others follow as alternatives, and an empty volume comes last. Pure.

import type { VolumeView } from "../../contract/volumes.ts";
import { EARLIER_DATA_NOTE } from "../facts/restore-warnings.ts";
import { formatRoundedDuration } from "../facts/rollouts.ts";
import { commandToBringBack } from "./same-moment.ts";

/** Returns the milliseconds since an ISO 8601 time. */
export type AgeMsOf = (time: string) => number;

/** More would bury the rest of the advice. `davit volume ls` lists all. */
const MAX_REPLACED_OPTIONS = 3;

/** A command that brings data back. `at` is the time of that data, if it is known. */
type RecoveryOption = {
  readonly text: string;
  readonly at: string | undefined;
  /** Its data is empty, or on a host that is gone. */
  readonly isPoorChoice: boolean;
};

type RecoveryNodes = {
  /** The volume's node, if it works and only the data is gone. */
  readonly node?: string | undefined;
  /** Otherwise, the best node for a restore. Without one, the user chooses. */
  readonly restoreNode?: string | undefined;
};

/** Returns the advice as a phrase that begins with the word "run". */
export function recoveryAdvice(
  volume: VolumeView,
  ageMsOf: AgeMsOf,
  { node, restoreNode }: RecoveryNodes = {},
): string {
  const { name, copy, backup, oldOn = [], oldOnRemoved = [], lastUsed = [], emptyOn = [] } = volume;
  const formatAge = (time: string): string =>
    formatRoundedDuration(Math.max(0, Math.round(ageMsOf(time) / 1_000)) * 1_000);
  const copyOption = (command: string, copyNode: string, at: string | undefined, note: string): RecoveryOption => {
    const isEmpty = emptyOn.includes(copyNode);
    return {
      text: `${command} (${note}${isEmpty ? ", but it is empty" : ""})`,
      at,
      isPoorChoice: isEmpty || oldOnRemoved.includes(copyNode),
    };
  };
  const options: RecoveryOption[] = [];
  if (copy?.at !== undefined) {
    const note = `the second copy on ${copy.node}, ${formatAge(copy.at)} old${copy.isOfEarlierData === true ? ", from before the last import or restore" : ""}`;
    const caveat =
      copy.includesIntactVolumes === true ? "; the intact volumes of its services go back to that time too" : "";
    options.push(copyOption(`davit volume promote ${name}`, copy.node, copy.at, note + caveat));
  }
  if (backup?.lastAt !== undefined || backup?.repository !== undefined) {
    const note =
      backup.lastAt === undefined
        ? `if ${backup.repository} has a backup`
        : `the last backup, ${formatAge(backup.lastAt)} old${backup.isOfEarlierData === true ? `, ${EARLIER_DATA_NOTE}` : ""}${node === undefined ? repositoryCaveat(volume, restoreNode) : ""}`;
    const text = `${restoreCommand(volume, { node, restoreNode })} (${note})`;
    options.push({
      text,
      at: backup.lastAt,
      isPoorChoice: node === undefined && dataNodeWithRepository(volume) !== undefined,
    });
  }
  for (const oldNode of oldOn.filter((one) => volume.oldOnReplaced?.includes(one) !== true)) {
    const at = lastUsed.find((entry) => entry.node === oldNode)?.at;
    const lastUse = at === undefined ? "" : `, last used ${formatAge(at)} ago`;
    const comparison = at !== undefined && at > (backup?.lastAt ?? at) ? ", newer than the backup" : "";
    const firstStep = oldOnRemoved.includes(oldNode) ? "; first add its host again with davit node add" : "";
    const note = `old data${lastUse}${comparison}${otherVolumesCaveat(volume, oldNode)}${firstStep}`;
    options.push(copyOption(`davit volume use ${name} --node ${oldNode}`, oldNode, at, note));
  }
  const [best, ...others] = [...options, ...replacedDataOptions(volume, formatAge)]
    .toSorted((a, b) => Number(a.isPoorChoice) - Number(b.isPoorChoice) || (b.at ?? "").localeCompare(a.at ?? ""))
    .map(({ text }) => text);
  const emptyCommand = node === undefined ? `davit volume forget ${name}` : `davit volume adopt ${name} --node ${node}`;
  const emptyStart =
    volume.folder === undefined ? "without their data" : `with only what was deployed of '${volume.folder}'`;
  const alternatives = others.length === 0 ? "" : `. Only if you want different data, run ${others.join(", or ")}`;
  const advice =
    best === undefined
      ? `run ${emptyCommand} (the services then start ${emptyStart}: davit knows of no second copy, old data or backup)`
      : `run ${best}${alternatives}. As a last resort, run ${emptyCommand} (the services then start ${emptyStart})`;
  return copy === undefined || copy.at !== undefined ? advice : `${advice}. ${unfinishedSyncAdvice(name, copy.node)}`;
}

/** Returns a clause to append to the advice to use an old copy, if other volumes would go back with it. */
export function otherVolumesCaveat({ switchesWith }: VolumeView, node: string): string {
  const others = switchesWith?.find((entry) => entry.node === node)?.volumes;
  return others === undefined ? "" : `; this also takes ${others.join(", ")} back to the data on ${node}`;
}

/** A restore to another node would leave the services' other volumes behind, so a promotion must bring those first. */
function restoreCommand({ name, copy }: VolumeView, { node, restoreNode = "NODE" }: RecoveryNodes): string {
  return node === undefined && copy?.at !== undefined && copy.includesOtherVolumes === true
    ? `davit volume promote ${name} and then davit volume restore ${name}`
    : `davit volume restore ${name} --node ${node ?? restoreNode}`;
}

/** These options have no time, because the data may be much older than its replacement. */
function replacedDataOptions(
  { replacedData = [] }: VolumeView,
  formatAge: (time: string) => string,
): readonly RecoveryOption[] {
  return replacedData.slice(0, MAX_REPLACED_OPTIONS).map(({ name, node, at, sameMoment }) => {
    const caveat = name.endsWith("-unfinished") ? ", but files may be missing" : "";
    const text = `${commandToBringBack(name, sameMoment)} (old data on ${node}, set aside ${formatAge(at)} ago${caveat})`;
    return { text, at: undefined, isPoorChoice: false };
  });
}

/** Tells the user where davit keeps the partial data of a second copy whose first sync never finished. */
export function unfinishedSyncAdvice(volume: string, node: string): string {
  return `If a part of the first copy has arrived on ${node}, davit then keeps it as ${volume}.replaced-ID-unfinished`;
}

/** Returns a warning if the backups may be stored on the same node as the volume's unavailable data. */
function repositoryCaveat(volume: VolumeView, restoreNode = "NODE"): string {
  const repository = volume.backup?.repository ?? "";
  if (repository.startsWith("/")) return `, if ${repository} is a share that ${restoreNode} has too`;
  const node = dataNodeWithRepository(volume);
  return node === undefined ? "" : `, but it is on ${node} too`;
}

/** `tiedTo` names the nodes whose data the volume's services use. */
function dataNodeWithRepository({ backup, nodes, removedNodes = [], tiedTo = nodes }: VolumeView): string | undefined {
  return [...tiedTo, ...removedNodes].find((name) => backup?.repository?.startsWith(`${name}:`));
}
