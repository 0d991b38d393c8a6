// Finds the user's edits of a writable local folder or file, which a deployment sends. If a task has written to the
// volume, it only names the files that differ: the local folder may be another database.

import { posix } from "node:path";
import type { WritableFolder } from "../../compose/spec/local-mounts.ts";
import type { VolumeView } from "../../contract/volumes.ts";
import { mountPointsIn } from "../../core/facts/sent-files.ts";
import { reasonOf } from "../../core/model/errors.ts";
import { type StackSpec, type VolumeSpec, isJobMode } from "../../core/model/service-spec.ts";
import { quoteWord } from "../../core/model/shell-word.ts";
import { compareFolder, digestOfFiles, type FolderVerdict, listEntries } from "../../core/volumes/folder-changes.ts";
import { hashBytes } from "../compose-disk.ts";
import { type CliContext, printInfo } from "../context.ts";
import type { FolderCopy } from "./import-folder.ts";
import { awaitedCompletions } from "../../core/facts/completion.ts";

/** With more differing files, their top folders are named instead. */
const MAX_NAMED_FILES = 20;

export type FolderPlan = {
  /** A folder has a digest if its volume has the local files, or is to get them. */
  readonly stack: StackSpec;
  /** The copies whose new tasks put the edited files in place. */
  readonly edits: readonly FolderCopy[];
  /** The copies on older nodes, which need an import before the deployment. */
  readonly imports: readonly FolderCopy[];
};

/** Changes nothing. */
export async function planFolderEdits(
  context: CliContext,
  stack: StackSpec,
  folders: readonly WritableFolder[],
): Promise<FolderPlan> {
  if (folders.length === 0) return { stack, edits: [], imports: [] };
  const client = await context.client();
  const deployed = (await client("GET /v1/volumes")).filter((volume) => volume.stack === stack.name);
  const volumes = [...stack.volumes];
  const [edits, imports]: [FolderCopy[], FolderCopy[]] = [[], []];
  for (const [index, spec] of stack.volumes.entries()) {
    const folder = folders.find(({ path }) => path === spec.folder?.path);
    if (folder === undefined || spec.folder === undefined) continue;
    const change = await planFolder(context, stack, {
      folder,
      name: spec.name,
      volume: findVolumeOf(spec, stack, deployed),
    });
    if (change === undefined) continue;
    const { digest, isEdit, copies } = change;
    (isEdit ? edits : imports).push(...copies);
    volumes[index] = { ...spec, folder: { ...spec.folder, digest, ...(isEdit && { isEdit }) } };
  }
  return { stack: { ...stack, volumes }, edits, imports };
}

/** Returns undefined if the volume stays as it is. */
async function planFolder(
  context: CliContext,
  stack: StackSpec,
  {
    folder,
    name,
    volume,
  }: { readonly folder: WritableFolder; readonly name: string; readonly volume: VolumeView | undefined },
): Promise<{ readonly digest: string; readonly isEdit: boolean; readonly copies: readonly FolderCopy[] } | undefined> {
  const client = await context.client();
  const local = listEntries(folder.entries, hashBytes);
  const digest = digestOfFiles(local, hashBytes);
  if (volume === undefined) return { digest, isEdit: false, copies: [] };
  const { sentDigest, takesEdits = false } = await client("GET /v1/volumes/{ref}/listing", { ref: volume.id });
  if (sentDigest === digest) return undefined;
  if (volume.removedNodes !== undefined && volume.nodes.length === 0 && volume.isConfiguration !== true)
    return warnNotSent(context, folder, `the node of ${volume.name} was removed. davit status shows what to do`);
  const mountPoints = mountPointsIn(
    stack.services.map(({ template }) => template),
    name,
  );
  const candidates = volume.nodes.map((node): FolderCopy => {
    const compare = async (ref: string): Promise<FolderVerdict> => {
      const { files: stored = [], hasWrites } = await client("GET /v1/volumes/{ref}/listing", { ref, node });
      if (hasWrites === false) return { kind: "replace" };
      return compareFolder({ local, stored, sentDigest: hasWrites ? undefined : sentDigest, mountPoints }, hashBytes);
    };
    return { folder, volume, node, compare };
  });
  const copies = await selectOutdated(context, candidates, stack);
  return copies && { digest, copies, isEdit: takesEdits && (copies.length > 0 || candidates.length === 0) };
}

/** Call it when the new tasks run. An old one may have written to its volume as it stopped, which keeps the edit out. */
export async function warnOfRefusedEdits(context: CliContext, { stack, edits }: FolderPlan): Promise<void> {
  for (const copy of edits) {
    // The volume may have followed its services to another node.
    const verdict = await copy.compare(copy.volume.id).catch(() => undefined);
    if (verdict?.kind === "written" && verdict.paths.length > 0)
      printInfo(
        context,
        `warning: your changes of '${copy.folder.path}' may not be in use: ${describeConflict(context, copy, verdict.paths, stack)}`,
      );
  }
}

/** A folder keeps its volume if its path changes from `./data` to `../data`. */
function findVolumeOf(
  spec: VolumeSpec,
  { volumes }: StackSpec,
  deployed: readonly VolumeView[],
): VolumeView | undefined {
  const isLeft = (path?: string): boolean => path !== undefined && !volumes.some(({ folder }) => folder?.path === path);
  return (
    deployed.find(({ folder }) => folder === spec.folder?.path) ??
    deployed.find(({ name, folder }) => name === spec.name && isLeft(folder))
  );
}

/** Returns undefined, and says why, if the volume must stay as it is. A global service has it on several nodes. */
async function selectOutdated(
  context: CliContext,
  candidates: readonly FolderCopy[],
  stack: StackSpec,
): Promise<readonly FolderCopy[] | undefined> {
  const outdated: FolderCopy[] = [];
  for (const candidate of candidates) {
    const { folder, volume, node, compare } = candidate;
    const warn = (reason: string): undefined => warnNotSent(context, folder, reason);
    // Configuration takes an edit without its node, which checks for writes again before it changes a file.
    const verdict = await compare(volume.id).catch((error: unknown) =>
      volume.isConfiguration === true
        ? ({ kind: "replace" } as const)
        : warn(`${volume.name} cannot be read on ${node} (${reasonOf(error)}). Deploy again when it can`),
    );
    if (verdict === undefined) return undefined;
    if (verdict.kind === "written")
      return verdict.paths.length === 0 ? undefined : warn(describeConflict(context, candidate, verdict.paths, stack));
    if (verdict.kind === "replace") outdated.push(candidate);
  }
  return outdated;
}

function warnNotSent(context: CliContext, { path }: WritableFolder, reason: string): undefined {
  printInfo(context, `warning: your changes of '${path}' are not sent: ${reason}`);
}

function describeConflict({ cwd }: CliContext, copy: FolderCopy, paths: readonly string[], stack: StackSpec): string {
  const more = paths.length > MAX_NAMED_FILES ? ` and ${paths.length - MAX_NAMED_FILES} more` : "";
  return `a task has written to ${copy.volume.name}. These files differ: ${paths.slice(0, MAX_NAMED_FILES).join(", ")}${more}\n  ${overwriteAdvice(cwd, copy, paths, stack)}`;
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
    return `To replace the volume's data with yours: ${tar([isFile ? `./${first}` : "."])} | davit volume import ${volume.name} --node ${node}`;
  const named = paths.length > MAX_NAMED_FILES ? [...new Set(paths.map((path) => path.split("/")[0] ?? ""))] : paths;
  const destination = quoteWord(`${writer.service}:${writer.target}`);
  const copy =
    paths.length === 1 && !first.includes("/")
      ? `davit cp -p ${stack.name} ${quoteWord(`./${posix.join(directory, first)}`)} ${destination}`
      : `${tar(named.map((path) => `./${path}`))} | davit cp -p ${stack.name} - ${destination}`;
  const services = [...new Set(mounts.map(({ service }) => service))].join(" ");
  return `To overwrite them with yours: ${copy} && davit restart -p ${stack.name} ${services}`;
}
