// Builds the advice for a volume whose current data is unavailable. The options are the volume's second copy (a regularly
// synced copy on another node), its last backup, and its old copies (outdated data that remains on a node). The newest
// that can be reached is recommended. The others follow as alternatives, and an empty volume comes last. Pure.

import type { VolumeView } from "#contract/volumes/volumes.ts";
import { knownBackupTime } from "../backups/volume-backups.ts";
import { compareBy } from "../base/compare.ts";
import { formatRoundedDuration } from "../facts/services/rollouts.ts";
import { EARLIER_DATA_NOTE } from "../facts/volumes/restore-warnings.ts";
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

export type RecoveryContext = {
  /** The volume's node, if it works and only the data is gone. */
  readonly node?: string | undefined;
  /** Otherwise, the best node for a restore. Without one, the user chooses. */
  readonly restoreNode?: string | undefined;
  /** Set if the services cannot run on any other node now. */
  readonly isUnsuitable?: boolean;
  /** All volumes that the services need from the lost node. Each command covers them all. */
  readonly group?: readonly VolumeView[];
};

type FormatAge = (time: string) => string;

/** Returns the advice as a phrase that begins with the word "run". */
export function recoveryAdvice(volume: VolumeView, ageMsOf: AgeMsOf, context: RecoveryContext = {}): string {
  const { node, group = [volume] } = context;
  const formatAge: FormatAge = (time) => formatRoundedDuration(Math.max(0, Math.round(ageMsOf(time) / 1_000)) * 1_000);
  const [best, ...others] = [
    ...promoteOptions(group, formatAge),
    ...restoreOptions(group, context, formatAge),
    ...oldCopyOptions(group, formatAge),
    ...group.flatMap((one) => replacedDataOptions(one, formatAge)).slice(0, MAX_REPLACED_OPTIONS),
  ]
    .toSorted((a, b) => Number(a.isPoorChoice) - Number(b.isPoorChoice) || (b.at ?? "").localeCompare(a.at ?? ""))
    .map(({ text }) => text);
  const emptyCommand =
    node === undefined
      ? `\`davit volume forget ${namesOf(group)}\``
      : `\`davit volume adopt ${volume.name} --node ${node}\``;
  const folder = group.length === 1 ? group[0]?.folder : undefined;
  const emptyStart = folder === undefined ? "without their data" : `with only what was deployed of '${folder}'`;
  const alternatives = others.length === 0 ? "" : `. Only if you want different data, run ${others.join(", or ")}`;
  const isHidden = group.some(({ isBackupHidden }) => isBackupHidden);
  const lastResort = `As a last resort, run ${emptyCommand} (the services then start ${emptyStart})`;
  const withoutChoice = isHidden
    ? `ask an admin for a restore from the cluster's backup. ${lastResort}`
    : `run ${emptyCommand} (the services then start ${emptyStart}: davit knows of no second copy, old data or backup)`;
  const advice = best === undefined ? withoutChoice : `run ${best}${alternatives}. ${lastResort}`;
  const unfinished = group.find(({ copy }) => copy !== undefined && copy.at === undefined);
  return unfinished?.copy === undefined
    ? advice
    : `${advice}. ${unfinishedSyncAdvice(unfinished.name, unfinished.copy.node)}`;
}

function namesOf(volumes: readonly VolumeView[], separator = " "): string {
  return volumes.map(({ name }) => name).join(separator);
}

/** `volumes` are those that have a copy on `node`. */
function copyOption(
  volumes: readonly VolumeView[],
  node: string,
  command: string,
  note: string,
): Omit<RecoveryOption, "at"> {
  const isEmpty = volumes.every(({ emptyOn }) => emptyOn?.includes(node));
  return {
    text: `${command} (${note}${isEmpty ? ", but it is empty" : ""})`,
    isPoorChoice: isEmpty || volumes.some(({ oldOnRemoved }) => oldOnRemoved?.includes(node)),
  };
}

/** The promotion of one volume includes the others that were copied with it. */
function promoteOptions(group: readonly VolumeView[], formatAge: FormatAge): readonly RecoveryOption[] {
  const copied = group.filter(({ copy }) => copy?.at !== undefined);
  const { name, copy } = copied[0] ?? {};
  if (copy?.at === undefined) return [];
  const others = copied.length > 1 ? `, also of ${namesOf(copied.slice(1), ", ")}` : "";
  const note = `the second copy on ${copy.node}${others}, ${formatAge(copy.at)} old${copy.isOfEarlierData === true ? ", from before the last import or restore" : ""}`;
  const caveat =
    copy.includesIntactVolumes === true ? "; the intact volumes of its services go back to that time too" : "";
  return [{ ...copyOption(copied, copy.node, `\`davit volume promote ${name}\``, note + caveat), at: copy.at }];
}

function restoreOptions(
  group: readonly VolumeView[],
  context: RecoveryContext,
  formatAge: FormatAge,
): readonly RecoveryOption[] {
  const { node, restoreNode = "NODE", isUnsuitable } = context;
  const saved = group.filter(({ backup }) => (backup?.lastAt ?? backup?.repository) !== undefined);
  // The oldest backup decides how much is lost.
  const timeOf = ({ backup, protection }: VolumeView): string | undefined =>
    protection?.newerLive === undefined ? backup?.lastAt : protection.last?.at;
  const [oldest = saved[0]] = saved.filter(timeOf).sort(compareBy((one) => timeOf(one) ?? ""));
  if (oldest?.backup === undefined) return [];
  const [at, { repository }] = [timeOf(oldest), oldest.backup];
  const [caveat = ""] = node === undefined ? saved.flatMap((one) => repositoryCaveat(one, restoreNode) || []) : [];
  const origin = saved.some(({ backup }) => backup?.isOfEarlierData) ? `, ${EARLIER_DATA_NOTE}` : "";
  const note =
    at === undefined
      ? `if ${repository} has a backup`
      : `the last ${saved.length === 1 ? "backup," : "backups, up to"} ${formatAge(at)} old${origin}${caveat}`;
  const isPoorChoice = node === undefined && saved.some((one) => dataNodeWithRepository(one) !== undefined);
  const unsaved = group.filter((one) => one !== oldest && knownBackupTime(one.backup) === undefined);
  // A restore alone would leave volumes behind that have a second copy, or start them empty.
  const afterPromotion = `\`davit volume promote ${oldest.name}\` and then \`davit volume restore ${oldest.name}\` (${note})`;
  if (unsaved.some(({ copy }) => copy?.at !== undefined))
    return [{ text: afterPromotion, at: undefined, isPoorChoice }];
  if ((node ?? context.group) === undefined && oldest.copy?.at !== undefined && oldest.copy.includesOtherVolumes)
    return [{ text: afterPromotion, at, isPoorChoice }];
  const notes = [
    note,
    ...(unsaved.length === 0 ? [] : [`${namesOf(unsaved, ", ")} will be EMPTY, for lack of a backup`]),
    ...(isUnsuitable === true
      ? [`first let the services run on ${restoreNode}: check their constraints and reservations`]
      : []),
  ];
  return [
    {
      text: `\`davit volume restore ${namesOf(group)} --node ${node ?? restoreNode}\` (${notes.join("; ")})`,
      at,
      isPoorChoice,
    },
  ];
}

/** Returns one option for each node, because the volumes of a service go back to their old data together. */
function oldCopyOptions(group: readonly VolumeView[], formatAge: FormatAge): readonly RecoveryOption[] {
  const nodesOf = ({ oldOn = [], oldOnReplaced = [] }: VolumeView): readonly string[] =>
    oldOn.filter((node) => !oldOnReplaced.includes(node));
  return group.flatMap((volume) =>
    nodesOf(volume).flatMap((node) => {
      const holders = group.filter((one) => nodesOf(one).includes(node));
      if (holders[0] !== volume) return [];
      const { name, backup, lastUsed = [], oldOnRemoved = [] } = volume;
      const at = lastUsed.find((entry) => entry.node === node)?.at;
      const lastUse = at === undefined ? "" : `, last used ${formatAge(at)} ago`;
      const comparison = at !== undefined && at > (backup?.lastAt ?? at) ? ", newer than the backup" : "";
      const firstStep = oldOnRemoved.includes(node) ? "; first add its host again with `davit node add`" : "";
      const note = `old data${lastUse}${comparison}${otherVolumesCaveat(volume, node)}${firstStep}`;
      return { ...copyOption(holders, node, `\`davit volume use ${name} --node ${node}\``, note), at };
    }),
  );
}

/** Returns a clause to append to the advice to use an old copy, if other volumes would go back with it. */
export function otherVolumesCaveat({ switchesWith }: VolumeView, node: string): string {
  const others = switchesWith?.find((entry) => entry.node === node)?.volumes;
  return others === undefined ? "" : `; this also takes ${others.join(", ")} back to the data on ${node}`;
}

/** These options have no time, because the data may be much older than its replacement. */
function replacedDataOptions({ replacedData = [] }: VolumeView, formatAge: FormatAge): readonly RecoveryOption[] {
  return replacedData.map(({ name, node, at, sameMoment }) => {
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
function repositoryCaveat(volume: VolumeView, restoreNode: string): string {
  const repository = volume.backup?.repository ?? "";
  if (repository.startsWith("/") && volume.backup?.isOfCluster !== true)
    return `, if ${repository} is a share that ${restoreNode} has too`;
  const node = dataNodeWithRepository(volume);
  return node === undefined ? "" : `, but it is on ${node} too`;
}

/** `tiedTo` names the nodes whose data the volume's services use. */
function dataNodeWithRepository(volume: VolumeView): string | undefined {
  const { backup, protection, nodes, removedNodes = [], tiedTo = nodes } = volume;
  const { repository } = protection?.last ?? backup ?? {};
  return [...tiedTo, ...removedNodes].find((name) => repository?.startsWith(`${name}:`));
}
