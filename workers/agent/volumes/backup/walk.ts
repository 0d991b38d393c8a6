// Walks the files of a volume while programs may be changing them. Paths are bytes, because names need not be UTF-8.

import type { Stats } from "node:fs";
import { lstat, readdir } from "node:fs/promises";

export type WalkedEntry = {
  /** Relative to the root. Each character is one byte (latin1). */
  readonly path: string;
  readonly stats: Stats;
  /** The latest ctime of the folders between the root and the entry. */
  readonly latestParentCtimeMs: number;
};

export function fullPath(root: string, path: string): Buffer {
  return Buffer.concat([Buffer.from(`${root}/`), Buffer.from(path, "latin1")]);
}

/** Resolves with undefined if the file was deleted or replaced meanwhile. Other errors reject. */
export async function ignoreMissingFile<Result>(operation: Promise<Result>): Promise<Result | undefined> {
  try {
    return await operation;
  } catch (error) {
    if (["ENOENT", "ENOTDIR", "ELOOP"].includes((error as NodeJS.ErrnoException).code ?? "")) return undefined;
    throw error;
  }
}

/** Yields everything below `root`, sorted by name, each folder before its content. */
export async function* walk(root: string, folder = "", latestParentCtimeMs = 0): AsyncGenerator<WalkedEntry> {
  const names = (await ignoreMissingFile(readdir(fullPath(root, folder), { encoding: "buffer" }))) ?? [];
  for (const path of names.map((name) => folder + Buffer.from(name).toString("latin1")).sort()) {
    const stats = await ignoreMissingFile(lstat(fullPath(root, path)));
    if (stats === undefined) continue;
    yield { path, stats, latestParentCtimeMs };
    if (stats.isDirectory()) yield* walk(root, `${path}/`, Math.max(latestParentCtimeMs, stats.ctimeMs));
  }
}
