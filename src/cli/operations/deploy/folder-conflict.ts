// Words what a deployment says about the edits that do not arrive, with the commands that send them anyway. Changes that
// look like a developer's own data get a note, and no warning.

import { posix } from "node:path";
import { formatPathList, type WritableFolder } from "#compose/resources/local-mounts.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import type { Danger } from "#core/base/errors.ts";
import { quoteWord } from "#core/base/shell-word.ts";
import { awaitedCompletions } from "#core/facts/services/completion.ts";
import { isJobMode, type StackSpec, type VolumeSpec } from "#core/model/services/service-spec.ts";
import type { ChosenEdits, LeftOutReason, LocalFolder } from "#core/volumes/choose-edits.ts";

/** A local folder, and the volume that takes its place. */
export type FolderVolume = Pick<LocalFolder, "local" | "ignoredPartOf" | "ignoredMounts"> & {
  readonly cwd: string;
  readonly stack: StackSpec;
  readonly spec: VolumeSpec;
  readonly folder: WritableFolder;
  readonly volume: VolumeView;
};

/** A command for more files would fill the screen. */
const MAX_NAMED_FILES = 20;

const REASONS: Readonly<Record<LeftOutReason, string>> = {
  database: "they belong to a database",
  ignoredFolder: "Git ignores their folder, and a task has written there",
  untrackedRemoval: "they are removals, and davit deletes only files that Git has tracked",
  writtenDirectory: "Git does not track these new files, and a task has written in their directory",
  changedOnNode: "Git ignores these files, and a task has changed them too",
};

export function notSent({ path }: WritableFolder, reason: string): string {
  return `warning: your changes of '${path}' are not sent: ${reason}`;
}

export function conflictDanger(subject: FolderVolume, paths: readonly string[]): Danger {
  const { folder, volume, spec } = subject;
  const files = spec.folder?.isFile === true ? `'${folder.path}'` : `${formatPathList(paths)} in '${folder.path}'`;
  return {
    kind: "edit_conflict",
    subject: volume.name,
    message: `both you and a task have changed ${files}, so ${volume.name} would keep the task's version`,
    hint: `to use yours and lose the task's, run this first: ${overwriteCommand(subject, paths)}`,
  };
}

export function describeMissedEdits(subject: FolderVolume, paths: readonly string[]): string {
  const { folder, volume } = subject;
  return `warning: your changes of '${folder.path}' may not be in use: ${volume.name} has other contents for ${formatPathList(paths)}. A task has changed them meanwhile, or none has started yet
  To overwrite them with yours: ${overwriteCommand(subject, paths, true)}`;
}

export function describeLeftOut(subject: FolderVolume, leftOut: ChosenEdits["leftOut"]): readonly string[] {
  const { folder, local, ignoredPartOf } = subject;
  const tracked = new Set(local.flatMap(({ path, isTracked }) => (isTracked ? path : [])));
  const named = leftOut.filter(({ path, reason }) => reason !== "database" || tracked.has(path));
  const isExpected = ({ path, reason }: (typeof named)[number]): boolean =>
    reason === "database" || ignoredPartOf(path) !== undefined;
  const lines = [...Map.groupBy(named, (one) => `${one.reason} ${isExpected(one)}`).values()].flatMap((group) => {
    const [first] = group;
    if (first === undefined) return [];
    const [paths, reason] = [group.map(({ path }) => path), REASONS[first.reason]];
    const parts = [...new Set(paths.map((path) => (paths.length > MAX_NAMED_FILES && ignoredPartOf(path)) || path))];
    if (isExpected(first))
      return `note: changes of '${folder.path}' stay on this machine, because ${reason}: ${formatPathList(parts)}`;
    const isForGit = first.reason === "writtenDirectory" && tracked.size > 0;
    return `${notSent(folder, formatPathList(paths))}, because ${reason}
  To send them: ${isForGit ? "add them with `git add`, and deploy again" : overwriteCommand(subject, paths, true)}`;
  });
  return [...describeUnread(subject), ...lines];
}

function describeUnread({ folder, ignoredPartOf, ignoredMounts }: FolderVolume): readonly string[] {
  const paths = (folder.unreadPaths ?? []).filter((path) =>
    path === ""
      ? !ignoredMounts.includes("")
      : (ignoredPartOf(path) ?? ignoredPartOf(`${path}/any name`)) === undefined,
  );
  if (paths.length === 0) return [];
  const reason = paths.includes("") ? "it is too large or cannot be read" : `${formatPathList(paths)} cannot be read`;
  return [notSent(folder, reason)];
}

/** Makes the volume equal to the local folder at these paths. */
function overwriteCommand(
  { cwd, stack, spec, folder, volume, local }: FolderVolume,
  paths: readonly string[],
  restarts = false,
): string {
  const isFile = spec.folder?.isFile === true;
  // A migration has no running container, and a restart would repeat it.
  const migrations = stack.services.flatMap(awaitedCompletions);
  const mounts = stack.services.flatMap(({ name, template, mode }) =>
    template.container.mounts.flatMap((mount) =>
      mount.kind === "volume" && mount.volume === spec.name && !isJobMode(mode) && !migrations.includes(name)
        ? { ...mount, service: name.slice(stack.name.length + 1) }
        : [],
    ),
  );
  const directory = posix.relative(cwd, folder.directory) || ".";
  const tar = (files: readonly string[]): string => `tar -c -C ${[directory, ...files].map(quoteWord).join(" ")}`;
  const writer = mounts.find(({ readOnly, subpath }) => !readOnly && (isFile || subpath === undefined));
  if (writer === undefined)
    return `\`${tar([isFile ? `./${paths[0]}` : "."])} | davit volume import ${volume.name} --node ${volume.nodes[0]}\`, which replaces all of its data`;
  const here = new Set(local.map(({ path }) => path));
  const named = paths.slice(0, MAX_NAMED_FILES);
  const [copied, removed] = [named.filter((path) => here.has(path)), named.filter((path) => !here.has(path))];
  const destination = quoteWord(`${writer.service}:${writer.target}`);
  const copy = isFile
    ? `davit cp -p ${stack.name} ${quoteWord(`./${posix.join(directory, copied[0] ?? "")}`)} ${destination}`
    : `${tar(copied.map((path) => `./${path}`))} | davit cp -p ${stack.name} - ${destination}`;
  const targets = removed.map((path) => quoteWord(posix.join(writer.target, path)));
  const commands = [
    ...(copied.length > 0 ? [copy] : []),
    ...(removed.length > 0 ? [`davit exec -p ${stack.name} ${writer.service} rm ${targets.join(" ")}`] : []),
    ...(restarts
      ? [`davit restart -p ${stack.name} ${[...new Set(mounts.map(({ service }) => service))].join(" ")}`]
      : []),
  ];
  const rest = paths.length - named.length;
  return `\`${commands.join(" && ")}\`${rest > 0 ? `, and the same for ${rest} more` : ""}`;
}
