// Finds the user's edits of a writable local folder or file, which a deployment sends. If a task has written to the
// volume, it only names the files that differ: the local folder may be another database.

import { hashBytes } from "#compose-disk/read-file.ts";
import type { WritableFolder } from "#compose/resources/local-mounts.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { mountPointsIn } from "#core/facts/volumes/sent-files.ts";
import type { StackSpec, VolumeSpec } from "#core/model/services/service-spec.ts";
import {
  compareFolder,
  digestOfFiles,
  type FolderVerdict,
  listEntries,
  type ListedFile,
} from "#core/volumes/folder-changes.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { describeConflict, type FolderCopy } from "./folder-conflict.ts";

export type FolderPlan = {
  /** A folder has a digest if its volume has the local files, or is to get them. */
  readonly stack: StackSpec;
  /** The copies whose new tasks put the edited files in place. */
  readonly edits: readonly FolderCopy[];
};

/** Changes nothing. */
export async function planFolderEdits(
  context: CliContext,
  stack: StackSpec,
  folders: readonly WritableFolder[],
): Promise<FolderPlan> {
  if (folders.length === 0) return { stack, edits: [] };
  const client = await context.client();
  const deployed = (await client("GET /v1/volumes")).filter((volume) => volume.stack === stack.name);
  const volumes = [...stack.volumes];
  const edits: FolderCopy[] = [];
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
    edits.push(...copies);
    volumes[index] = { ...spec, folder: { ...spec.folder, digest, ...(isEdit && { isEdit }) } };
  }
  return { stack: { ...stack, volumes }, edits };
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
  const {
    sentDigest,
    takesEdits = false,
    hasWrites: hadWrites,
  } = await client("GET /v1/volumes/{ref}/listing", { ref: volume.name });
  if (sentDigest === digest) return undefined;
  if (!takesEdits)
    throw new DavitError(
      "not_supported",
      `cannot send your changes of '${folder.path}': the agent on its node is too old`,
      {
        hint: "run davit upgrade",
      },
    );
  if (volume.removedNodes !== undefined && volume.nodes.length === 0 && hadWrites !== false)
    return warnNotSent(context, folder, `the node of ${volume.name} was removed. davit status shows what to do`);
  const mountPoints = mountPointsIn(
    stack.services.map(({ template }) => template),
    name,
  );
  const sentByNode = new Map<string, readonly ListedFile[] | undefined>();
  const candidates = volume.nodes.map((node): FolderCopy => {
    const compare = async (ref: string): Promise<FolderVerdict> => {
      const { files: stored = [], hasWrites, sentFiles } = await client("GET /v1/volumes/{ref}/listing", { ref, node });
      // After the deployment, the last sent files are the local ones.
      if (!sentByNode.has(node)) sentByNode.set(node, sentFiles);
      if (hasWrites === false) return { kind: "replace" };
      const earlier = { sent: sentByNode.get(node), sentDigest: hasWrites ? undefined : sentDigest };
      return compareFolder({ local, stored, ...earlier, mountPoints }, hashBytes);
    };
    return { folder, volume, node, compare };
  });
  const copies = await selectOutdated(context, candidates, stack, hadWrites === false);
  return copies && { digest, copies, isEdit: copies.length > 0 || candidates.length === 0 };
}

/** Call it when the new tasks run. An old one may have written to its volume as it stopped, which keeps the edit out. */
export async function warnOfRefusedEdits(context: CliContext, { stack, edits }: FolderPlan): Promise<void> {
  for (const copy of edits) {
    // The volume may have followed its services to another node.
    const verdict = await copy.compare(copy.volume.id).catch(() => undefined);
    if (verdict?.kind === "written" && verdict.paths.length > 0)
      printInfo(
        context,
        `warning: your changes of '${copy.folder.path}' may not be in use: ${describeConflict(context, copy, verdict, stack)}`,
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
  isConfiguration: boolean,
): Promise<readonly FolderCopy[] | undefined> {
  const outdated: FolderCopy[] = [];
  for (const candidate of candidates) {
    const { folder, volume, node, compare } = candidate;
    const warn = (reason: string): undefined => warnNotSent(context, folder, reason);
    // Configuration takes an edit without its node, which checks for writes again before it changes a file.
    const verdict = await compare(volume.id).catch((error: unknown) =>
      isConfiguration
        ? ({ kind: "replace" } as const)
        : warn(`${volume.name} cannot be read on ${node} (${reasonOf(error)}). Deploy again when it can`),
    );
    if (verdict === undefined) return undefined;
    if (verdict.kind === "written")
      return verdict.paths.length === 0 ? undefined : warn(describeConflict(context, candidate, verdict, stack));
    if (verdict.kind === "replace") outdated.push(candidate);
  }
  return outdated;
}

function warnNotSent(context: CliContext, { path }: WritableFolder, reason: string): undefined {
  printInfo(context, `warning: your changes of '${path}' are not sent: ${reason}`);
}
