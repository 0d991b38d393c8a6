// Saves the files that a merge replaces and that no rollback could fetch. A version from a fresh clone keeps `vendor`
// as an earlier deployment has sent it, but does not have its contents. They stay beside the data, on this node only.

import { createHash } from "node:crypto";
import { lstat, mkdir, readdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { ListedFile } from "#core/volumes/folder-changes.ts";
import { hasSameData } from "#core/volumes/merge-files.ts";
import { ifExists } from "#disk/read-file.ts";
import { contentOf, type FolderFile } from "../transfer/list-files.ts";

/** A file that can be moved into the volume from `location`. */
export type SourceFile = FolderFile & { readonly location: string };

function folderOf(root: string): string {
  return join(dirname(root), "davit-replaced-files");
}

function savedNameOf({ path, content }: ListedFile): string {
  return createHash("sha256").update(`${content} ${path}`).digest("hex");
}

/** Returns where to save each of these files. */
export async function placesFor(root: string, files: readonly ListedFile[]): Promise<ReadonlyMap<string, string>> {
  if (files.length > 0) await mkdir(folderOf(root), { recursive: true, mode: 0o700 });
  return new Map(files.map((file) => [file.path, join(folderOf(root), savedNameOf(file))]));
}

/** Returns those of the files that were saved, and that no task has written to since. */
export async function findSavedFiles(root: string, files: readonly ListedFile[]): Promise<readonly SourceFile[]> {
  const names = new Set(await ifExists(readdir(folderOf(root))));
  const found: SourceFile[] = [];
  for (const file of files.filter((one) => names.has(savedNameOf(one)))) {
    const location = join(folderOf(root), savedNameOf(file));
    const stats = await lstat(location);
    if (hasSameData(file.content, await contentOf({ location: Buffer.from(location), stats })))
      found.push({ ...file, location, stats });
  }
  return found;
}

export async function deleteSavedFilesExcept(root: string, needed: readonly ListedFile[]): Promise<void> {
  const names = new Set(await ifExists(readdir(folderOf(root))));
  if (names.size === 0) return;
  for (const name of names.difference(new Set(needed.map(savedNameOf)))) await rm(join(folderOf(root), name));
}
