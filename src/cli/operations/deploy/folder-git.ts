// Asks Git about the files of a writable local folder. Without a repository, or without Git, no file is tracked, but
// `.gitignore` files still count.

import { join, relative } from "node:path";
import type { WritableFolder } from "#compose/resources/local-mounts.ts";
import type { LocalEntry } from "#core/model/volumes/stored-folder.ts";
import type { LocalFolder } from "#core/volumes/choose-edits.ts";
import { bytesOf } from "#core/volumes/folder-changes.ts";
import type { DeployedFile } from "#core/volumes/merge-files.ts";
import { GitIgnore } from "#function-build/git-ignore.ts";
import type { CliContext } from "../../base/context.ts";
import { runGit } from "../load/git-source.ts";

/** Stands for the files of a folder. */
const ANY_FILE = "any name";

/** Returns the folder's entries, of which those that Git tracks are marked. */
export async function withTracking(
  context: CliContext,
  { entries, directory }: WritableFolder,
): Promise<readonly LocalEntry[]> {
  const tracked = await listPaths(context, directory, "ls-files", "-z", "--recurse-submodules");
  return entries.map((entry): LocalEntry => {
    if (entry.kind === "directory") return entry;
    const tracking = tracked.has(entry.path) && { isTracked: true as const };
    if (!("data" in entry)) return { ...entry, ...tracking };
    const [{ data: _data, ...file }, bytes] = [entry, bytesOf(entry)];
    return { ...file, ...tracking, sizeBytes: bytes.length, read: () => bytes };
  });
}

/** A file may have been deployed before it was added to Git, or by a davit that did not record that. */
export async function withEarlierTracking(
  context: CliContext,
  { directory }: WritableFolder,
  deployed: readonly DeployedFile[],
  local: readonly DeployedFile[],
): Promise<readonly DeployedFile[]> {
  const here = new Set(local.map(({ path }) => path));
  if (deployed.every(({ path, isTracked }) => isTracked || here.has(path))) return deployed;
  const removals = ["-z", "--name-only", "--relative", "--no-renames", "--diff-filter=D"];
  const [uncommitted, committed] = await Promise.all([
    listPaths(context, directory, "diff", ...removals, "--no-ext-diff", "HEAD", "--", "."),
    listPaths(context, directory, "log", ...removals, "--no-show-signature", "--format=", "--", "."),
  ]);
  return deployed.map((file) =>
    uncommitted.has(file.path) || committed.has(file.path) ? { ...file, isTracked: true } : file,
  );
}

/** `subpaths` are the mounted paths in the folder, which is the empty one. */
export function readIgnoreRules(
  { directory }: WritableFolder,
  subpaths: readonly string[],
): Pick<LocalFolder, "ignoredPartOf" | "ignoredMounts"> {
  const rules = new GitIgnore(directory);
  const ignoredPartOf = (path: string): string | undefined => {
    const part = rules.ignoredPartOf(join(directory, path));
    return part && relative(directory, part).replace(/^\.\.(\/.*)?$/, "");
  };
  return { ignoredPartOf, ignoredMounts: subpaths.filter((path) => ignoredPartOf(join(path, ANY_FILE)) !== undefined) };
}

async function listPaths(
  context: CliContext,
  folder: string,
  ...args: readonly string[]
): Promise<ReadonlySet<string>> {
  return new Set((await runGit(context, folder, ...args).catch(() => "")).split("\0"));
}
