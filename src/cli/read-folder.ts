// Reads a local directory so that it can be sent to the cluster with a stack. Stops as soon as the directory exceeds a
// size limit.

import { lstatSync, readdirSync, readFileSync, readlinkSync, realpathSync, type Stats, statSync } from "node:fs";
import { join } from "node:path";
import type { FolderContents } from "../compose/tree/disk.ts";
import { reasonOf } from "../core/model/errors.ts";
import {
  FOLDER_ITSELF,
  type FolderEntry,
  MAX_FOLDER_BYTES,
  MAX_FOLDER_ENTRIES,
  MAX_FOLDER_FILES,
} from "../core/model/folder-contents.ts";

/** Files that only keep an otherwise empty directory in a Git repository. */
const PLACEHOLDERS: ReadonlySet<string> = new Set([".gitkeep", ".keep", ".gitignore"]);
const PERMISSIONS = 0o777;

type Found = { readonly path: string; readonly stats: Stats };

/** Reads the directory recursively. Never throws: errors are returned as a "failed" result. */
export function readFolder(folder: string): FolderContents {
  let path = "";
  try {
    const leftOut: string[] = [];
    const found: Found[] = [{ path: FOLDER_ITSELF, stats: statSync(folder) }];
    const sizes = { files: 0, bytes: 0 };
    const open = [""];
    for (let inside = open.pop(); inside !== undefined; inside = open.pop()) {
      path = inside;
      for (const name of namesIn(join(folder, inside))) {
        path = inside === "" ? name : `${inside}/${name}`;
        const stats = lstatSync(join(folder, path));
        const isKept = name !== ".git" && (stats.isFile() || stats.isDirectory() || stats.isSymbolicLink());
        if (!isKept) {
          leftOut.push(path);
          continue;
        }
        found.push({ path, stats });
        if (stats.isDirectory()) open.push(path);
        else sizes.files++;
        if (stats.isFile()) sizes.bytes += stats.size;
        const large = tooLarge(sizes, found.length);
        if (large !== undefined) return { kind: "large", reason: large };
      }
    }
    const kept = found.every(({ path: one }) => one === FOLDER_ITSELF || PLACEHOLDERS.has(one)) ? [] : found;
    const entries = kept.map((one) => {
      ({ path } = one);
      return entryOf(folder, one);
    });
    const from = lstatSync(folder).isSymbolicLink() ? { from: realpathSync(folder) } : {};
    return { kind: "small", entries, leftOut, ...from };
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    return { kind: "failed", path, reason: code === "EACCES" ? "permission denied" : reasonOf(error) };
  }
}

function namesIn(folder: string): readonly string[] {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  return readdirSync(folder, { encoding: "buffer" })
    .map((name) => {
      try {
        return decoder.decode(name);
      } catch {
        throw new Error(`the name ${JSON.stringify(name.toString("latin1"))} in it is not UTF-8`);
      }
    })
    .sort();
}

function tooLarge(
  { files, bytes }: { readonly files: number; readonly bytes: number },
  all: number,
): string | undefined {
  if (files > MAX_FOLDER_FILES) return `more than ${MAX_FOLDER_FILES} files`;
  if (bytes > MAX_FOLDER_BYTES) return `more than ${MAX_FOLDER_BYTES / 1_048_576} MiB`;
  return all > MAX_FOLDER_ENTRIES ? `more than ${MAX_FOLDER_ENTRIES} folders` : undefined;
}

function entryOf(folder: string, { path, stats }: Found): FolderEntry {
  const { uid, gid } = stats;
  const owned = { path, mode: stats.mode & PERMISSIONS, uid, gid };
  if (stats.isSymbolicLink()) return { kind: "link", path, to: readlinkSync(join(folder, path)) };
  if (stats.isDirectory()) return { kind: "directory", ...owned };
  return { kind: "file", ...owned, data: readFileSync(join(folder, path)).toString("base64") };
}
