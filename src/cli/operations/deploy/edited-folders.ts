// Finds the user's edits of the writable local folders and files of a stack, and prepares them for a deployment. It
// gathers what `chooseEdits` compares: the deployed files, the local ones, and those on the nodes.

import { hashBytes } from "#compose-disk/read-file.ts";
import type { WritableFolder } from "#compose/resources/local-mounts.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type Danger, DavitError, reasonOf } from "#core/base/errors.ts";
import { mountPointsIn } from "#core/facts/volumes/sent-files.ts";
import type { StackSpec, VolumeSpec } from "#core/model/services/service-spec.ts";
import type { LocalEntry, PackedFolder } from "#core/model/volumes/stored-folder.ts";
import {
  chooseEdits,
  chooseReplacement,
  type ChosenEdits,
  type LocalFolder,
  pathsToCompare,
} from "#core/volumes/choose-edits.ts";
import { digestOfFiles, listEntries, type ListedFile } from "#core/volumes/folder-changes.ts";
import { contentsByPath, databasePathsIn, type DeployedFiles, hasSameData, isFile } from "#core/volumes/merge-files.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { conflictDanger, describeLeftOut, describeMissedEdits, type FolderVolume, notSent } from "./folder-conflict.ts";
import { readIgnoreRules, withEarlierTracking, withTracking } from "./folder-git.ts";
import { chosenEntries, type PackedEdit, packEntries, withPackedEdits } from "./pack-edit.ts";

export type FolderEdits = {
  readonly addTo: (stack: StackSpec) => StackSpec;
  /** The large folders that `addTo` names. */
  readonly folders: readonly PackedFolder[];
  readonly dangers: readonly Danger[];
  /** Lines that say which changes stay on this machine. */
  readonly remarks: readonly string[];
  /** Call it when the new tasks run. An old one may have written to a file as it stopped, which keeps its edit out. */
  readonly checkArrival: () => Promise<void>;
};

/** Without `edit`, the volume stays as it is. */
type FolderPlan = {
  readonly edit?: PackedEdit;
  readonly danger?: Danger;
  readonly remarks?: readonly string[];
  readonly findMissed?: () => Promise<string | undefined>;
};

type Subject = FolderVolume &
  Omit<LocalFolder, "deployed"> & { readonly context: CliContext; readonly entries: readonly LocalEntry[] };

/** Changes nothing. */
export async function planFolderEdits(
  context: CliContext,
  stack: StackSpec,
  folders: readonly WritableFolder[],
): Promise<FolderEdits> {
  const client = await context.client();
  const deployed = folders.length === 0 ? [] : await client("GET /v1/volumes");
  const plans: FolderPlan[] = [];
  for (const spec of stack.volumes) {
    const folder = folders.find(({ path }) => path === spec.folder?.path);
    if (folder === undefined) continue;
    const [entries, volume] = [await withTracking(context, folder), findVolumeOf(spec, stack, deployed)];
    const local = listEntries(entries, hashBytes);
    const place = { context, cwd: context.cwd, stack, spec, folder, entries, local, ...mountsOf(stack, spec, folder) };
    plans.push(volume ? await planFolder({ ...place, volume }) : { edit: packAll(place, false) });
  }
  const edits = plans.flatMap(({ edit }) => edit ?? []);
  return {
    addTo: (spec) => withPackedEdits(spec, edits),
    folders: edits.flatMap(({ image }) => image ?? []),
    dangers: plans.flatMap(({ danger }) => danger ?? []),
    remarks: plans.flatMap(({ remarks = [] }) => remarks),
    checkArrival: async () => {
      for (const { findMissed } of plans) {
        const warning = await findMissed?.().catch(() => undefined);
        if (warning !== undefined) printInfo(context, warning);
      }
    },
  };
}

function mountsOf(
  { services }: StackSpec,
  { name }: VolumeSpec,
  folder: WritableFolder,
): Omit<LocalFolder, "local" | "deployed"> {
  const templates = services.map(({ template }) => template);
  const subpaths = templates
    .flatMap(({ container }) => container.mounts)
    .flatMap((mount) => (mount.kind === "volume" && mount.volume === name ? (mount.subpath ?? "") : []));
  return { mountPoints: mountPointsIn(templates, name), ...readIgnoreRules(folder, subpaths) };
}

/** A folder keeps its volume if its path changes from `./data` to `../data`. */
function findVolumeOf(spec: VolumeSpec, stack: StackSpec, all: readonly VolumeView[]): VolumeView | undefined {
  const deployed = all.filter((volume) => volume.stack === stack.name);
  const isLeft = (path?: string): boolean =>
    path !== undefined && !stack.volumes.some(({ folder }) => folder?.path === path);
  return (
    deployed.find(({ folder }) => folder === spec.folder?.path) ??
    deployed.find(({ name, folder }) => name === spec.name && isLeft(folder))
  );
}

async function planFolder(subject: Subject): Promise<FolderPlan> {
  const { context, folder, volume, local, ignoredMounts } = subject;
  const client = await context.client();
  if (folder.unreadPaths !== undefined && local.length === 0) return { remarks: describeLeftOut(subject, []) };
  const listing = await client("GET /v1/volumes/{ref}/listing", { ref: volume.name });
  const isSame = listing.sentDigest === digestOfFiles(local, hashBytes);
  if (isSame && listing.isLost !== true) return { remarks: describeLeftOut(subject, []) };
  const repair = isSame ? await planUploadOfLostFiles(subject) : undefined;
  if (repair !== undefined) return repair;
  if (listing.takesEdits !== true)
    throw new DavitError(
      "not_supported",
      `cannot send your changes of '${folder.path}': the agent on its node is too old`,
      { hint: "run `davit upgrade`" },
    );
  if (volume.removedNodes !== undefined && volume.nodes.length === 0 && listing.hasWrites !== false)
    return leaveOut(subject, `the node of ${volume.name} was removed. \`davit status\` shows what to do`);
  const isConfiguration = listing.hasWrites === false;
  try {
    // Looking for writes reads the whole volume. Their removal matters only where a merge would send nothing.
    const isWritten = listing.hasWrites === true && listing.mergesEdits === true && !ignoredMounts.includes("");
    const copies = isWritten || folder.unreadPaths ? undefined : await readUnwritten(subject, isConfiguration);
    if (copies !== undefined)
      return await planReplacement(subject, copies, listing.mergesEdits === true && !listing.isLost);
    if (listing.mergesEdits !== true)
      return leaveOut(subject, `${volume.name} has data, so they need \`davit upgrade\``);
    return await planMerge(subject, listing.isLost === true);
  } catch (error) {
    if (!(error instanceof DavitError) || error.code === "invalid_input") throw error;
    return leaveOut(subject, `${volume.name} cannot be read (${reasonOf(error)}). Deploy again when it can`);
  }
}

/** Returns undefined unless the local files make the very image that is lost. Its upload replaces no task. */
async function planUploadOfLostFiles({
  context,
  stack,
  spec,
  folder,
  entries,
}: Subject): Promise<FolderPlan | undefined> {
  const images = await (await context.client())("GET /v1/images");
  const lost = new Set(images.flatMap(({ reference, isComplete }) => (isComplete ? [] : reference)));
  if (lost.has(spec.folder?.image ?? "")) return {};
  const packed = packEntries(stack.name, folder.path, entries);
  return lost.has(packed.image?.reference ?? "") ? { edit: { ...packed, isEdit: false } } : undefined;
}

/** A developer's own data was not going to be sent anyway. */
function leaveOut({ folder, local, ignoredMounts }: Subject, reason: string): FolderPlan {
  const databases = databasePathsIn(local);
  const isNeverSent = local.every(
    ({ path, content, isTracked }) =>
      !isFile(content) || databases.has(path) || (ignoredMounts.includes("") && !isTracked),
  );
  return { remarks: isNeverSent ? [] : [notSent(folder, reason)] };
}

/** Returns the files on each node that answers, or undefined if a task has written to one copy. */
async function readUnwritten(
  { context, volume }: Subject,
  isConfiguration: boolean,
): Promise<readonly (readonly ListedFile[])[] | undefined> {
  const client = await context.client();
  const copies: (readonly ListedFile[])[] = [];
  for (const node of volume.nodes) {
    // Configuration takes an edit without its node, which checks for writes again before it changes a file.
    const listing = await client("GET /v1/volumes/{ref}/listing", { ref: volume.id, node }).catch((error: unknown) =>
      isConfiguration ? undefined : Promise.reject(error),
    );
    if (listing === undefined) continue;
    if (listing.hasWrites !== false) return undefined;
    copies.push(listing.files ?? []);
  }
  return copies;
}

async function planReplacement(
  subject: Subject,
  [stored = []]: readonly (readonly ListedFile[])[],
  canKeepFiles: boolean,
): Promise<FolderPlan> {
  const { context, volume, local } = subject;
  const client = await context.client();
  if (canKeepFiles) {
    const deployed = await client("GET /v1/volumes/{ref}/sent-files", { ref: volume.id });
    const chosen = chooseReplacement({ ...subject, deployed });
    if (chosen.leftOut.length > 0) return planChosen(subject, chosen);
  }
  const before = contentsByPath(stored);
  const changes = local.filter(({ path, content }) => isFile(content) && before.get(path) !== content);
  const findMissed = async (): Promise<string | undefined> => {
    // This reads only the changed files, and the check for writes reads all.
    if ((await findMissedPaths(subject, changes)).length === 0) return undefined;
    for (const node of volume.nodes) {
      const { hasWrites, files = [] } = await client("GET /v1/volumes/{ref}/listing", { ref: volume.id, node });
      const missed = hasWrites === true ? missedPathsOf(changes, [files]) : [];
      if (missed.length > 0) return describeMissedEdits(subject, missed);
    }
    return undefined;
  };
  return { edit: packAll(subject, true), findMissed };
}

async function planMerge(subject: Subject, isLost: boolean): Promise<FolderPlan> {
  const folder = { ...subject, deployed: await (isLost ? guessDeployedFiles(subject) : readDeployedFiles(subject)) };
  return planChosen(subject, chooseEdits(folder, await listOnNodes(subject, pathsToCompare(folder))), isLost);
}

async function readDeployedFiles({ context, volume, folder, local }: Subject): Promise<DeployedFiles> {
  const { files, earlier } = await (await context.client())("GET /v1/volumes/{ref}/sent-files", { ref: volume.id });
  const isUnread = (path: string): boolean =>
    folder.unreadPaths?.some((one) => `${path}/`.startsWith(`${one}/`)) === true;
  const tracked = await withEarlierTracking(context, folder, files, local);
  // Only tracked files are deleted, and one that cannot be read was not removed.
  return {
    files: tracked.map(({ isTracked, ...file }) => ({
      ...file,
      ...(isTracked && !isUnread(file.path) && { isTracked }),
    })),
    earlier,
  };
}

/** A restored coordinator has lost the files, so those count as deployed that the nodes have too. */
async function guessDeployedFiles(subject: Subject): Promise<DeployedFiles> {
  const paths = subject.local.map(({ path }) => path);
  const nodes = (await listOnNodes(subject, paths)).map(contentsByPath);
  return {
    files: subject.local.filter(({ path, content }) => nodes.every((now) => now.get(path) === content)),
    earlier: [],
  };
}

function planChosen(subject: Subject, chosen: ChosenEdits, isLost = false): FolderPlan {
  const { stack, folder, entries, local } = subject;
  const { changes, conflicts, sent, leftOut } = chosen;
  const remarks = describeLeftOut(subject, leftOut);
  if (changes.length + conflicts.length === 0 && !isLost) return { remarks };
  const digest = digestOfFiles(
    local.filter(({ path }) => sent.has(path)),
    hashBytes,
  );
  const findMissed = async (): Promise<string | undefined> => {
    const missed = await findMissedPaths(subject, changes);
    return missed.length === 0 ? undefined : describeMissedEdits(subject, missed);
  };
  return {
    edit: { ...packEntries(stack.name, folder.path, chosenEntries(entries, chosen)), digest, isEdit: true },
    ...(conflicts.length > 0 && { danger: conflictDanger(subject, conflicts) }),
    remarks,
    findMissed,
  };
}

function packAll(
  { stack, folder, entries, local }: Pick<Subject, "stack" | "folder" | "entries" | "local">,
  isEdit: boolean,
): PackedEdit {
  return { ...packEntries(stack.name, folder.path, entries), digest: digestOfFiles(local, hashBytes), isEdit };
}

/** A global service has its volume on several nodes. */
async function listOnNodes(
  { context, volume }: Subject,
  paths: readonly string[],
): Promise<readonly (readonly ListedFile[])[]> {
  const client = await context.client();
  const listings: (readonly ListedFile[])[] = [];
  for (const node of paths.length === 0 ? [] : volume.nodes)
    listings.push(
      (await client("POST /v1/volumes/{ref}/listing", { ref: volume.id, node, body: { paths: [...paths] } })).files,
    );
  return listings;
}

async function findMissedPaths(subject: Subject, changes: readonly ListedFile[]): Promise<readonly string[]> {
  const paths = changes.map(({ path }) => path);
  return missedPathsOf(changes, await listOnNodes(subject, paths));
}

function missedPathsOf(
  changes: readonly ListedFile[],
  listings: readonly (readonly ListedFile[])[],
): readonly string[] {
  const nodes = listings.map(contentsByPath);
  return changes.flatMap(({ path, content }) =>
    nodes.every((now) => hasSameData(now.get(path), content)) ? [] : path,
  );
}
