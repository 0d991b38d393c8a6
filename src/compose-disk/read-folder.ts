// Reads a local directory so that it can be sent to the cluster with a stack. Stops as soon as the directory exceeds a
// size limit.

import {
  accessSync,
  closeSync,
  constants,
  lstatSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  readSync,
  realpathSync,
  type Stats,
  statSync,
} from "node:fs";
import { join } from "node:path";
import type { FolderContents, FolderPart } from "#compose/tree/disk.ts";
import { reasonOf } from "#core/base/errors.ts";
import { databaseServerOf } from "#core/model/volumes/database-files.ts";
import {
  FOLDER_ROOT,
  type FolderEntry,
  MAX_FOLDER_BYTES,
  MAX_FOLDER_ENTRIES,
  MAX_FOLDER_FILES,
  PLACEHOLDERS,
} from "#core/model/volumes/folder-contents.ts";
import {
  type LocalEntry,
  MAX_MOUNTED_FOLDER_BYTES,
  MAX_STORED_FOLDER_ENTRIES,
} from "#core/model/volumes/stored-folder.ts";
import { sqliteField } from "#core/volumes/folder-changes.ts";
import { SQLITE_SIDE_FILE } from "#core/volumes/merge-files.ts";

const PERMISSION_BITS = 0o777;

type Limits = { readonly files: number; readonly bytes: number; readonly entries: number };
/** The limits of a small folder, whose files are sent as part of the stack's specification. */
const CONFIG_LIMITS: Limits = { files: MAX_FOLDER_FILES, bytes: MAX_FOLDER_BYTES, entries: MAX_FOLDER_ENTRIES };
/** The limits of a large folder, which is uploaded separately and stored like an image. */
const STORED_LIMITS: Limits = { files: Infinity, bytes: MAX_MOUNTED_FOLDER_BYTES, entries: MAX_STORED_FOLDER_ENTRIES };

type ScannedEntry = { readonly path: string; readonly stats: Stats };

/**
 * Reads the directory recursively. The result is "ok" with the entries, "tooLarge" if a size limit is exceeded, or
 * "failed". A "tooLarge" result has the function `listLarge`, which reads the directory again with the limits of a
 * large folder. Never throws.
 */
export function readFolder(folder: string): FolderContents {
  const contents = scanFolder(folder, CONFIG_LIMITS, (entry) => toFolderEntry(folder, entry));
  const listLarge = (): FolderContents<LocalEntry> =>
    scanFolder(folder, STORED_LIMITS, (entry) => toLocalEntry(folder, entry));
  if (contents.kind === "ok") return contents;
  return { ...contents, ...(contents.kind === "tooLarge" && { listLarge }), listPart: () => listPart(folder) };
}

/** A developer's database often belongs to another user, or is large. It must not keep the code beside it from being sent. */
function listPart(folder: string): FolderPart {
  const unreadPaths: string[] = [];
  const includes = ({ path, stats }: ScannedEntry): boolean => {
    const location = join(folder, path);
    try {
      if (stats.isSymbolicLink()) return true;
      if (!stats.isDirectory()) return !isSqliteFile(location) && !isSqliteFile(location.replace(SQLITE_SIDE_FILE, ""));
      accessSync(location, constants.R_OK | constants.X_OK);
      const server = databaseServerOf(listNames(location).filter((name) => !name.startsWith(".")));
      return server === undefined || server === "Redis";
    } catch {
      unreadPaths.push(path === FOLDER_ROOT ? "" : path);
      return false;
    }
  };
  if (!includes({ path: FOLDER_ROOT, stats: statSync(folder) })) return { entries: [], unreadPaths };
  const contents = scanFolder(folder, STORED_LIMITS, (entry) => toLocalEntry(folder, entry), includes);
  return contents.kind === "ok" ? { entries: contents.entries, unreadPaths } : { entries: [], unreadPaths: [""] };
}

/** Throws if a file is there, but cannot be read. */
function isSqliteFile(path: string): boolean {
  if (lstatSync(path, { throwIfNoEntry: false })?.isFile() !== true) return false;
  const [fd, start] = [openSync(path, constants.O_RDONLY), Buffer.alloc(100)];
  try {
    readSync(fd, start);
    return sqliteField(start).isSqlite === true;
  } finally {
    closeSync(fd);
  }
}

function scanFolder<Entry>(
  folder: string,
  limits: Limits,
  toEntry: (entry: ScannedEntry) => Entry,
  includes: (entry: ScannedEntry) => boolean = () => true,
): FolderContents<Entry> {
  // The path that is being read, for the error result.
  let currentPath = "";
  try {
    const skippedPaths: string[] = [];
    const root = { path: FOLDER_ROOT, stats: statSync(folder) };
    const scannedEntries: ScannedEntry[] = [root];
    const totals = { files: 0, bytes: 0 };
    const pendingDirectories = [""];
    for (let directory = pendingDirectories.pop(); directory !== undefined; directory = pendingDirectories.pop()) {
      currentPath = directory;
      for (const name of listNames(join(folder, directory))) {
        currentPath = directory === "" ? name : `${directory}/${name}`;
        const stats = lstatSync(join(folder, currentPath));
        const isIncluded = name !== ".git" && (stats.isFile() || stats.isDirectory() || stats.isSymbolicLink());
        if (!isIncluded || !includes({ path: currentPath, stats })) {
          skippedPaths.push(currentPath);
          continue;
        }
        scannedEntries.push({ path: currentPath, stats });
        if (stats.isDirectory()) pendingDirectories.push(currentPath);
        else totals.files++;
        if (stats.isFile()) totals.bytes += stats.size;
        const exceededLimit = findExceededLimit(limits, totals, scannedEntries.length);
        if (exceededLimit !== undefined) return { kind: "tooLarge", reason: exceededLimit };
      }
    }
    // A folder that contains only placeholder files counts as empty.
    const includedEntries = scannedEntries.every(({ path: entry }) => entry === FOLDER_ROOT || PLACEHOLDERS.has(entry))
      ? []
      : scannedEntries;
    const entries = includedEntries.map((entry) => {
      ({ path: currentPath } = entry);
      return toEntry(entry);
    });
    const symlinkTarget = lstatSync(folder).isSymbolicLink() ? { symlinkTarget: realpathSync(folder) } : {};
    const emptyRoot = scannedEntries.length === 1 ? { emptyRoot: toEntry(root) } : {};
    return { kind: "ok", entries, skippedPaths, ...symlinkTarget, ...emptyRoot };
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    return { kind: "failed", path: currentPath, reason: code === "EACCES" ? "permission denied" : reasonOf(error) };
  }
}

function listNames(folder: string): readonly string[] {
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

function findExceededLimit(
  limits: Limits,
  { files, bytes }: { readonly files: number; readonly bytes: number },
  entryCount: number,
): string | undefined {
  if (files > limits.files) return `more than ${limits.files} files`;
  if (bytes > limits.bytes) return `more than ${limits.bytes / 1_048_576} MiB`;
  return entryCount > limits.entries ? `more than ${limits.entries} files and folders` : undefined;
}

function toFolderEntry(folder: string, { path, stats }: ScannedEntry): FolderEntry {
  const { uid, gid } = stats;
  const metadata = { path, mode: stats.mode & PERMISSION_BITS, uid, gid };
  if (stats.isSymbolicLink()) return { kind: "link", path, to: readlinkSync(join(folder, path)) };
  if (stats.isDirectory()) return { kind: "directory", ...metadata };
  return { kind: "file", ...metadata, data: readFileSync(join(folder, path)).toString("base64") };
}

function toLocalEntry(folder: string, { path, stats }: ScannedEntry): LocalEntry {
  const metadata = { path, mode: stats.mode & PERMISSION_BITS, uid: stats.uid, gid: stats.gid };
  if (stats.isSymbolicLink()) return { kind: "link", path, to: readlinkSync(join(folder, path)) };
  if (stats.isDirectory()) return { kind: "directory", ...metadata };
  // The file is read later, when a failure would end even a deployment that does not need it.
  accessSync(join(folder, path), constants.R_OK);
  return { kind: "file", ...metadata, sizeBytes: stats.size, read: () => readFileSync(join(folder, path)) };
}
