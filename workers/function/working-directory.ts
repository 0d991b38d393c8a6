// Builds a function's working directory from its code bundle, its deployed files and its data volume. The directory is
// either on the data volume, where writes persist, or in memory. In memory it is read-only, so that no write is lost
// unnoticed. For compatibility it stays writable for a single file with a default export, and the first write logs
// a warning.

import {
  chmodSync,
  closeSync,
  type Dirent,
  existsSync,
  fsyncSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
  watch,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { DATA_LINK, FILE_VARIABLES, PACKAGES_FOLDER, WORKING_DIRECTORY } from "#core/model/functions/function-files.ts";
import { RUNTIME_VARIABLES } from "#core/model/functions/function.ts";
import { openData } from "./data.ts";
import type { LogError } from "./handler.ts";
import type { Variables } from "./static-folder.ts";

/** What the runtime has put into a working directory on a volume: the fingerprint of each file or link, by path. */
type FingerprintsByPath = Readonly<Record<string, string>>;
type Placement = { readonly path: string; readonly source: string; readonly isCopy: boolean };

const WRITE_REMEDY =
  "Add --data (x-davit.function.data) to keep the files that the function writes, or write temporary ones to /tmp";
const WRITE_ERROR = /\b(?:EROFS|EACCES|SQLITE_CANTOPEN|SQLITE_READONLY|[Uu]nable to open .*database)\b/;
const PLACED_FILE = ".davit-placed.json";
const UNFINISHED_FILE = ".davit-unfinished";
/**
 * Matches the files that are copied instead of linked. Code is copied because a linked module would resolve paths from
 * the link's target. Data files are copied so that the program can change them.
 */
const COPIED_FILE = /\.(?:[cm]?[jt]sx?|jsonl?|txt|csv|log|ya?ml|db|sqlite3?)$/i;
/** A build such as .next stays off the volume, where pages that it has cached would outlast their version. */
const HIDDEN_BUILD = /^\.(?!well-known)/;

/** `bundleFolder` is the unpacked bundle. Returns the working directory, which has the bundle's files too. */
export function createWorkingDirectory(bundleFolder: string, env: Variables, logError: LogError): string {
  const [files, data] = [env[FILE_VARIABLES.files], env[FILE_VARIABLES.data]];
  if (data !== undefined) {
    openData(data);
    // Keep using a working directory that exists on the volume, so that the files of earlier versions stay available.
    if (FILE_VARIABLES.writesAnywhere in env || existsSync(join(data, WORKING_DIRECTORY)))
      return createOnVolume(bundleFolder, files, data, logError);
    symlinkSync(data, join(bundleFolder, DATA_LINK));
  }
  if (files !== undefined)
    for (const name of readdirSync(files))
      if (!existsSync(join(bundleFolder, name))) symlinkSync(join(files, name), join(bundleFolder, name));
  if (data === undefined && !(RUNTIME_VARIABLES.isReadOnly in env)) logFirstWrite(bundleFolder, logError);
  else chmodSync(bundleFolder, 0o555);
  return bundleFolder;
}

/** Returns the advice for an error that may come from a write to the working directory. */
export function adviceForWrite(errorText: string, env: Variables): string | undefined {
  if (!WRITE_ERROR.test(errorText) || FILE_VARIABLES.writesAnywhere in env) return undefined;
  return `the function's folder is read-only. ${FILE_VARIABLES.data in env ? `Write to its folder ${DATA_LINK}` : WRITE_REMEDY}`;
}

function logFirstWrite(folder: string, logError: LogError): void {
  try {
    const watcher = watch(folder, { persistent: false }, (_, name) => {
      watcher.close();
      logError(`${name} was written to the working directory, and is lost when the task ends. ${WRITE_REMEDY}`);
    });
  } catch (error) {
    logError("writes to the working directory, which do not outlast the task, are not reported", error);
  }
}

/**
 * Builds the working directory on the data volume. Replaces the files and links of the previous deployment, except
 * those that the program has changed. It is safe to call again after a crash.
 */
function createOnVolume(bundleFolder: string, files: string | undefined, data: string, logError: LogError): string {
  const folder = join(realpathSync(data), WORKING_DIRECTORY);
  mkdirSync(folder, { recursive: true });
  const list = join(folder, PLACED_FILE);
  const placed = existsSync(list) ? (JSON.parse(readFileSync(list, "utf8")) as FingerprintsByPath) : {};
  for (const [path, fingerprint] of Object.entries(placed))
    if (fingerprintOf(join(folder, path)) === fingerprint) rmSync(join(folder, path));
  if (files !== undefined) clearMirroredBuilds(files, folder, logError);
  const { free = [], taken = [] } = Object.groupBy(
    [
      ...entriesOf(bundleFolder, "").map(({ name }) => ({
        path: name,
        source: join(bundleFolder, name),
        isCopy: true,
      })),
      { path: DATA_LINK, source: data, isCopy: false },
      ...(files === undefined ? [] : mirrorFolders(files, folder, "")),
    ],
    ({ path }) => (fingerprintOf(join(folder, path)) === undefined ? "free" : "taken"),
  );
  for (const { path } of taken) logError(`${path} stays as the function has written it: the deployed file is not used`);
  const fingerprints = free.map(({ path, source, isCopy }) => [path, isCopy ? hashOf(source) : `link to ${source}`]);
  writeAtomically(folder, PLACED_FILE, JSON.stringify(Object.fromEntries(fingerprints)));
  for (const { path, source, isCopy } of free)
    if (isCopy) writeAtomically(folder, path, readFileSync(source));
    else symlinkSync(source, join(folder, path));
  rmSync(bundleFolder, { recursive: true });
  return folder;
}

/** An old runtime has made folders where a hidden build is now linked. What was written there is kept. */
function clearMirroredBuilds(files: string, folder: string, logError: LogError): void {
  for (const { name } of entriesOf(folder, "").filter((entry) => entry.isDirectory())) {
    if (!HIDDEN_BUILD.test(name) || !existsSync(join(files, name))) continue;
    const path = join(folder, name);
    if (hasFiles(path)) {
      const aside = mkdtempSync(`${path}-old-`);
      renameSync(path, aside);
      logError(`what the function has written to ${name} is now in ${aside}`);
    } else rmSync(path, { recursive: true });
  }
}

function hasFiles(folder: string): boolean {
  return entriesOf(folder, "").some((entry) => !entry.isDirectory() || hasFiles(join(folder, entry.name)));
}

/** Creates the folders of `files` in the working directory, so that the program can add to them. Returns the files. */
function mirrorFolders(files: string, folder: string, prefix: string): readonly Placement[] {
  mkdirSync(join(folder, prefix), { recursive: true });
  return entriesOf(files, prefix).flatMap((entry) => {
    const path = join(prefix, entry.name);
    if (path === DATA_LINK) return [];
    if (entry.isDirectory() && entry.name !== PACKAGES_FOLDER && !HIDDEN_BUILD.test(path))
      return mirrorFolders(files, folder, path);
    return [{ path, source: join(files, path), isCopy: entry.isFile() && COPIED_FILE.test(path) }];
  });
}

function entriesOf(folder: string, prefix: string): readonly Dirent[] {
  return readdirSync(join(folder, prefix), { withFileTypes: true });
}

/** Returns undefined if the path does not exist. */
function fingerprintOf(path: string): string | undefined {
  const stats = lstatSync(path, { throwIfNoEntry: false });
  if (stats === undefined) return undefined;
  if (stats.isSymbolicLink()) return `link to ${readlinkSync(path)}`;
  // After a crash, the changes of an SQLite file may be only in its write-ahead log.
  return stats.isFile() && !existsSync(`${path}-wal`) ? hashOf(path) : "changed";
}

function hashOf(path: string): string {
  return Bun.hash(readFileSync(path)).toString(16);
}

/** A file that a crash has truncated would look as if the program had changed it, and would never be replaced. */
function writeAtomically(folder: string, path: string, content: string | Uint8Array): void {
  const file = openSync(join(folder, UNFINISHED_FILE), "w");
  try {
    writeFileSync(file, content);
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
  renameSync(join(folder, UNFINISHED_FILE), join(folder, path));
}
