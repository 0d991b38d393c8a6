// Words the warning for edited files whose volume has a task's writes, with the commands that send them anyway. A file that
// a task may have changed too gets a command of its own, because sending it destroys that change.

import { posix } from "node:path";
import type { WritableFolder } from "#compose/resources/local-mounts.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { quoteWord } from "#core/base/shell-word.ts";
import { awaitedCompletions } from "#core/facts/services/completion.ts";
import { isJobMode, type StackSpec } from "#core/model/services/service-spec.ts";
import type { FolderVerdict } from "#core/volumes/folder-changes.ts";
import type { CliContext } from "../../base/context.ts";

/** A local folder, and its volume's data on one node. */
export type FolderCopy = {
  readonly folder: WritableFolder;
  readonly volume: VolumeView;
  readonly node: string;
  /** Compares the local folder with a volume on that node. */
  readonly compare: (volume: string) => Promise<FolderVerdict>;
};

/** With more differing files, their top folders are named instead. */
const MAX_NAMED_FILES = 20;

export function describeConflict(
  { cwd }: CliContext,
  copy: FolderCopy,
  { paths, riskyPaths }: Extract<FolderVerdict, { readonly kind: "written" }>,
  stack: StackSpec,
): string {
  // A whole folder may have any file of a task.
  const safePaths = paths.length > MAX_NAMED_FILES ? [] : paths.filter((path) => !riskyPaths.includes(path));
  const groups = [
    ["These files differ", safePaths],
    [
      "These files differ, and may have a task's writes that yours would destroy",
      paths.filter((path) => !safePaths.includes(path)),
    ],
  ] as const;
  const parts = groups.flatMap(([title, list]) => {
    const more = list.length > MAX_NAMED_FILES ? ` and ${list.length - MAX_NAMED_FILES} more` : "";
    return list.length === 0
      ? []
      : `${title}: ${list.slice(0, MAX_NAMED_FILES).join(", ")}${more}\n  ${overwriteAdvice(cwd, copy, list, stack)}`;
  });
  return `a task has written to ${copy.volume.name}. ${parts.join("\n  ")}`;
}

function overwriteAdvice(
  cwd: string,
  { folder, volume, node }: FolderCopy,
  paths: readonly string[],
  stack: StackSpec,
): string {
  const spec = stack.volumes.find((one) => one.folder?.path === folder.path);
  const isFile = spec?.folder?.isFile === true;
  // A migration has no running container, and a restart would repeat it.
  const migrations = stack.services.flatMap(awaitedCompletions);
  const mounts = stack.services.flatMap(({ name, template, mode }) =>
    template.container.mounts.flatMap((mount) =>
      mount.kind === "volume" && mount.volume === spec?.name && !isJobMode(mode) && !migrations.includes(name)
        ? { ...mount, service: name.slice(stack.name.length + 1) }
        : [],
    ),
  );
  const directory = posix.relative(cwd, folder.directory) || ".";
  const tar = (files: readonly string[]): string => `tar -c -C ${[directory, ...files].map(quoteWord).join(" ")}`;
  const [first = ""] = paths;
  const writer = mounts.find(({ readOnly, subpath }) => !readOnly && (isFile || subpath === undefined));
  if (writer === undefined)
    return `To replace all of the volume's data with yours: ${tar([isFile ? `./${first}` : "."])} | davit volume import ${volume.name} --node ${node}`;
  const named = paths.length > MAX_NAMED_FILES ? [...new Set(paths.map((path) => path.split("/")[0] ?? ""))] : paths;
  const destination = quoteWord(`${writer.service}:${writer.target}`);
  const copy =
    paths.length === 1 && !first.includes("/")
      ? `davit cp -p ${stack.name} ${quoteWord(`./${posix.join(directory, first)}`)} ${destination}`
      : `${tar(named.map((path) => `./${path}`))} | davit cp -p ${stack.name} - ${destination}`;
  const services = [...new Set(mounts.map(({ service }) => service))].join(" ");
  return `To overwrite them with yours: ${copy} && davit restart -p ${stack.name} ${services}`;
}
