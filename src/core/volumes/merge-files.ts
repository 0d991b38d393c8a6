// Merges the files of a deployment into a volume, one by one. A file changes only while it is as davit has left it, so
// what tasks have written stays, and an interrupted merge can be repeated. The command line predicts a merge with the
// same function with which the node makes it. Pure.

import { databaseServerOf } from "../model/volumes/database-files.ts";
import { DIRECTORY, type ListedFile } from "./folder-changes.ts";

/** The content of a path at which there is nothing. */
export const ABSENT = "absent";
export const SQLITE_SIDE_FILE = /-(wal|shm|journal)$/;
const REDIS_SETTINGS = /\.(conf|acl)$/;

/** `isFound`: the node had it before a deployment did, so no rollback deletes it. */
export type DeployedFile = ListedFile & { readonly isTracked?: true; readonly isFound?: true };

/** `earlier` is what previous deployments had at the paths that have changed since, newest first. */
export type DeployedFiles = { readonly files: readonly DeployedFile[]; readonly earlier: readonly ListedFile[] };

export type Merge = {
  /** The paths to change, each with all contents that may be replaced there. */
  readonly replaceable: readonly ListedFile[];
  readonly wanted: readonly ListedFile[];
  /** What the volume has at these paths, above and below them. */
  readonly stored: readonly ListedFile[];
  readonly mountPoints: readonly string[];
};

/** All are sorted by path. `put` has the missing directories too, and `conflicts` keep what a task has written. */
export type MergeSteps = {
  readonly remove: readonly string[];
  readonly put: readonly string[];
  readonly conflicts: readonly string[];
};

export function mergeFiles({ replaceable, wanted, stored, mountPoints }: Merge): MergeSteps {
  const [next, now] = [contentsByPath(wanted), contentsByPath(stored)];
  const known = Map.groupBy(replaceable, ({ path }) => path);
  const isUntouched = (path: string): boolean =>
    known.get(path)?.some(({ content }) => hasSameData(content, now.get(path)) || isStub(path, content)) === true;
  const isStub = (path: string, content: string): boolean =>
    !isFile(content) && isMountStub(path, now.get(path), mountPoints);
  const open = [...known.keys()].filter((path) => (now.get(path) ?? ABSENT) !== (next.get(path) ?? ABSENT)).sort();
  const unwanted = open.filter(
    (path) => isFile(now.get(path)) && !isFile(next.get(path)) && !isMountStub(path, now.get(path), mountPoints),
  );
  const remove = new Set(unwanted.filter(isUntouched));
  const staying = new Set(stored.flatMap(({ path, content }) => (isFile(content) && !remove.has(path) ? path : [])));
  const occupied = new Set(staying.values().flatMap(parentsOf));
  const fits = (path: string): boolean =>
    !parentsOf(path).some((parent) => staying.has(parent)) &&
    (isFile(next.get(path))
      ? !occupied.has(path) && (isUntouched(path) || hasSameData(next.get(path), now.get(path)))
      : !staying.has(path));
  const missing = open.filter((path) => next.has(path));
  const put = new Set(missing.filter(fits).flatMap((path) => [...parentsOf(path), path]));
  return {
    remove: [...remove],
    put: [...put].filter((path) => isFile(next.get(path)) || now.get(path) !== DIRECTORY).sort(),
    conflicts: [
      ...unwanted.filter((path) => !remove.has(path)),
      ...missing.filter((path) => isFile(next.get(path)) && !put.has(path)),
    ].sort(),
  };
}

/**
 * Returns what may be replaced on the way from the files that a volume got last to the wanted ones. The first are
 * unknown if its data has come from another node or a backup.
 */
export function replaceableFiles(
  last: readonly DeployedFile[] | undefined,
  { files, earlier }: DeployedFiles,
): readonly ListedFile[] {
  if (last === undefined) return earlier;
  const [before, after] = [contentsByPath(last), contentsByPath(files)];
  const found = new Set(last.flatMap(({ path, isFound }) => (isFound && !after.has(path) ? path : [])));
  const changed = new Set([...before.keys(), ...after.keys()].filter((path) => before.get(path) !== after.get(path)));
  return [
    ...changed
      .difference(found)
      .values()
      .map((path) => ({ path, content: before.get(path) ?? ABSENT })),
    ...earlier.filter(({ path }) => changed.has(path)),
  ];
}

/** A database consists of files that belong together, so none of them may change alone. */
export function databasePathsIn(files: readonly ListedFile[]): ReadonlySet<string> {
  const sqlite = new Set(files.flatMap(({ path, isSqlite }) => (isSqlite ? path : [])));
  const servers = new Map(
    Map.groupBy(files, ({ path }) => parentOf(path))
      .entries()
      .map(([folder, children]) => {
        const names = children.map(({ path }) => nameOf(path)).filter((name) => !name.startsWith("."));
        return [folder, databaseServerOf(names)];
      }),
  );
  const isDatabase = (path: string): boolean =>
    sqlite.has(path.replace(SQLITE_SIDE_FILE, "")) ||
    ["", ...parentsOf(path), path].some((folder) => {
      const server = servers.get(folder);
      return server !== undefined && !(server === "Redis" && REDIS_SETTINGS.test(path));
    });
  return new Set(files.map(({ path }) => path).filter(isDatabase));
}

/** Docker creates an empty file or a directory for each mount inside a volume. */
export function isMountStub(path: string, content: string | undefined, mountPoints: readonly string[]): boolean {
  return content === DIRECTORY
    ? mountPoints.some((point) => `${point}/`.startsWith(`${path}/`))
    : mountPoints.includes(path) && content?.endsWith(EMPTY_HASH) === true;
}

/** The SHA-256 of no bytes. */
const EMPTY_HASH = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/** Entrypoints run chmod on whole folders, so a mode is no write. */
export function hasSameData(one: string | undefined, other: string | undefined): boolean {
  const dataOf = (content: string | undefined): string | undefined =>
    isFile(content) ? content?.replace(/^program /, "file ") : undefined;
  return dataOf(one) === dataOf(other);
}

/** A link counts as a file. */
export function isFile(content: string | undefined): boolean {
  return content !== undefined && content !== ABSENT && content !== DIRECTORY;
}

export function contentsByPath(files: readonly ListedFile[]): ReadonlyMap<string, string> {
  return new Map(files.map(({ path, content }) => [path, content]));
}

/** Returns the outermost first, without the volume's own folder. */
export function parentsOf(path: string): readonly string[] {
  return [...path.matchAll(/\//g)].map(({ index }) => path.slice(0, index));
}

/** The path of the volume's own folder is empty. */
export function parentOf(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf("/")));
}

export function nameOf(path: string): string {
  return path.slice(path.lastIndexOf("/") + 1);
}
