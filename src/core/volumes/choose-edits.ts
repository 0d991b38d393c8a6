// Chooses which changes of a local folder a deployment sends to a volume. It compares three states of each file: as
// last deployed, on the user's machine, and on the nodes. Git tells code from the data that a developer has made. Pure.

import { PLACEHOLDERS } from "../model/volumes/folder-contents.ts";
import { MAX_STORED_FOLDER_ENTRIES } from "../model/volumes/stored-folder.ts";
import type { EditNotes } from "./edit-notes.ts";
import { DIRECTORY, type ListedFile } from "./folder-changes.ts";
import {
  ABSENT,
  contentsByPath,
  databasePathsIn,
  type DeployedFile,
  type DeployedFiles,
  hasSameData,
  isFile,
  isMountStub,
  mergeFiles,
  nameOf,
  parentOf,
  parentsOf,
} from "./merge-files.ts";

export type LocalFolder = {
  readonly local: readonly DeployedFile[];
  readonly deployed: DeployedFiles;
  /** Returns the outermost path that Git ignores around a file. For the whole of a mounted folder, it is that folder. */
  readonly ignoredPartOf: (path: string) => string | undefined;
  /** The mounted folders that Git ignores as a whole. The volume's own folder is the empty path. */
  readonly ignoredMounts: readonly string[];
  readonly mountPoints: readonly string[];
};

export type LeftOutReason =
  | "database"
  | "ignoredFolder"
  /** It was removed here, and Git has not tracked it. */
  | "untrackedRemoval"
  /** It is new, Git does not track it, and a task has written in its directory. */
  | "writtenDirectory"
  | "changedOnNode";

type LeftOut = { readonly path: string; readonly reason: LeftOutReason };

export type ChosenEdits = {
  /** The files that the deployment changes on the nodes, or finds already changed there. */
  readonly changes: readonly ListedFile[];
  /** Both sides have changed them. They count as deployed, so that nobody is asked twice, but keep the node's version. */
  readonly conflicts: readonly string[];
  readonly leftOut: readonly LeftOut[];
  /** The local files and directories to send. */
  readonly sent: ReadonlySet<string>;
  readonly notes: EditNotes;
};

/** Returns the paths whose state on the nodes `chooseEdits` needs. */
export function pathsToCompare(folder: LocalFolder): readonly string[] {
  const { local, deployed, ignoredPartOf } = folder;
  const { candidates, leftOut } = sortChanges(folder);
  const before = contentsByPath(deployed.files);
  const added = local.filter(({ path, isTracked }) => !isTracked && !before.has(path) && candidates.has(path));
  const folders = new Set(added.map(({ path }) => parentOf(path)));
  return [
    ...new Set([
      ...candidates,
      ...deployed.files.flatMap(({ path, content }) => (isFile(content) && folders.has(parentOf(path)) ? path : [])),
      ...leftOut.flatMap(({ path, reason }) =>
        reason === "untrackedRemoval" && ignoredPartOf(path) === undefined ? path : [],
      ),
    ]),
  ];
}

/** For a volume that tasks have written to. `listings` has one entry for each of its nodes. */
export function chooseEdits(folder: LocalFolder, listings: readonly (readonly ListedFile[])[]): ChosenEdits {
  const { local, deployed, ignoredPartOf, mountPoints } = folder;
  const [before, here, nodes] = [contentsByPath(deployed.files), contentsByPath(local), listings.map(contentsByPath)];
  const tracked = trackedPathsOf(local);
  const isIgnored = (path: string): boolean => !tracked.has(path) && ignoredPartOf(path) !== undefined;
  const isInPlace = (path: string): boolean => nodes.every((now) => hasSameData(now.get(path), here.get(path)));
  const sorted = sortChanges(folder);
  const isInWrittenDirectory = listings.map((stored) => findWrittenDirectories(folder, stored));
  const isLocalData = (path: string): boolean =>
    !before.has(path) &&
    !tracked.has(path) &&
    !hasFileAbove(path, before) &&
    isInWrittenDirectory.some((isWritten) => isWritten(path));
  const offered = [...sorted.candidates].filter((path) => !isLocalData(path));
  const replaceable = [...previousFilesOf(offered, before), ...deployed.earlier].filter(withPathIn(offered));
  const conflicts = new Set(
    listings.flatMap((stored) => mergeFiles({ replaceable, wanted: local, stored, mountPoints }).conflicts),
  );
  const changed = offered.filter((path) => !(conflicts.has(path) && isIgnored(path)));
  // A file that both sides have removed is no longer deployed.
  const gone = new Set(
    sorted.leftOut.flatMap(({ path, reason }) =>
      reason === "untrackedRemoval" && !isIgnored(path) && isInPlace(path) ? path : [],
    ),
  );
  return {
    changes: changed.flatMap((path) => (conflicts.has(path) ? [] : { path, content: here.get(path) ?? ABSENT })),
    conflicts: changed.filter((path) => conflicts.has(path)),
    leftOut: [
      ...sorted.leftOut.filter(({ path }) => !gone.has(path)),
      ...[...sorted.candidates]
        .filter((path) => isLocalData(path) && !isInPlace(path))
        .map((path): LeftOut => ({ path, reason: "writtenDirectory" })),
      ...[...conflicts].filter(isIgnored).map((path): LeftOut => ({ path, reason: "changedOnNode" })),
    ],
    ...describeEdit(folder, [...changed, ...gone], nodes),
  };
}

/**
 * For a volume without writes, which gets all local files. It keeps only what Git ignores and this checkout lacks
 * altogether, such as the uploads in a fresh clone.
 */
export function chooseReplacement(folder: LocalFolder): ChosenEdits {
  const { local, deployed, ignoredPartOf, ignoredMounts } = folder;
  const here = contentsByPath(local);
  const files = local.filter(({ path, content }) => isFile(content) && !PLACEHOLDERS.has(nameOf(path)));
  const present = new Set(files.flatMap(({ path }) => [...parentsOf(path), path]));
  const isKept = (path: string): boolean => {
    const part = here.has(path) || ignoredMounts.includes("") ? undefined : ignoredPartOf(path);
    return part !== undefined && part !== "" && !present.has(part) && !hasFileAbove(path, here);
  };
  const paths = changedPathsOf(deployed.files, local);
  const changed = paths.filter((path) => !isKept(path));
  return {
    changes: changed.map((path) => ({ path, content: here.get(path) ?? ABSENT })),
    conflicts: [],
    leftOut: paths.filter(isKept).map((path) => ({ path, reason: "untrackedRemoval" })),
    ...describeEdit(folder, changed, []),
  };
}

/** Decides what needs no node to be decided. */
function sortChanges({ local, deployed, ignoredPartOf, ignoredMounts }: LocalFolder): {
  readonly candidates: ReadonlySet<string>;
  readonly leftOut: readonly LeftOut[];
} {
  const [here, tracked, wasTracked] = [contentsByPath(local), trackedPathsOf(local), trackedPathsOf(deployed.files)];
  const databases = databasePathsIn(local).union(databasePathsIn(deployed.files));
  const reasonToStay = (path: string): LeftOutReason | undefined => {
    if (databases.has(path)) return "database";
    // What Git ignores now was taken out of the repository, and not out of the application.
    if (!here.has(path)) return wasTracked.has(path) && !ignoredPartOf(path) ? undefined : "untrackedRemoval";
    const isInIgnoredMount = ["", ...parentsOf(path)].some((parent) => ignoredMounts.includes(parent));
    return isInIgnoredMount && !tracked.has(path) ? "ignoredFolder" : undefined;
  };
  const changes = changedPathsOf(deployed.files, local).map((path) => ({ path, reason: reasonToStay(path) }));
  return {
    candidates: new Set(changes.flatMap(({ path, reason }) => (reason === undefined ? path : []))),
    leftOut: changes.flatMap(({ path, reason }) => (reason === undefined ? [] : { path, reason })),
  };
}

/** Returns a function that tells whether a task has written in the directory of a new file. */
function findWrittenDirectories(
  { local, deployed, mountPoints }: LocalFolder,
  stored: readonly ListedFile[],
): (path: string) => boolean {
  const [here, now, tracked] = [contentsByPath(local), contentsByPath(stored), trackedPathsOf(local)];
  const before = contentsByPath(deployed.files.filter(({ content, isFound }) => isFile(content) || !isFound));
  const made = stored
    .filter(({ path, content }) => content === DIRECTORY && before.get(path) !== DIRECTORY)
    .flatMap(({ path }) => (isMountStub(path, DIRECTORY, mountPoints) ? [] : path));
  const isFromUser = (path: string): boolean =>
    hasSameData(now.get(path), before.get(path)) ||
    (hasSameData(now.get(path), here.get(path)) && (before.has(path) || tracked.has(path))) ||
    isMountStub(path, now.get(path), mountPoints);
  const writtenFiles = [...now.keys(), ...before.keys()].filter((path) => !isFromUser(path));
  const written = new Set([...made, ...[...made, ...writtenFiles].map(parentOf)]);
  // A new 2027 beside the 2026 of a task has uploads, but a new directory beside the cache of a program has code.
  const isCode = ({ path, content }: ListedFile): boolean => isFile(content) && !nameOf(path).startsWith(".");
  const withCode = new Set([
    ...deployed.files.filter(isCode).map(({ path }) => parentOf(path)),
    ...local.filter((file) => file.isTracked && isCode(file)).flatMap(({ path }) => ["", ...parentsOf(path)]),
  ]);
  return (path) => {
    const nearest = parentsOf(path).findLast((parent) => now.get(parent) === DIRECTORY) ?? "";
    return written.has(nearest) && (nearest === parentOf(path) || !withCode.has(nearest));
  };
}

/** Returns what to send, so that the deployed files are those of today with the local state of the `changed` paths. */
function describeEdit(
  { local, deployed }: LocalFolder,
  changed: readonly string[],
  nodes: readonly ReadonlyMap<string, string>[],
): Pick<ChosenEdits, "sent" | "notes"> {
  const [before, isChanged] = [contentsByPath(deployed.files), new Set(changed)];
  const same = local.filter(({ path, content }) => isChanged.has(path) || before.get(path) === content);
  const sent = new Set(same.flatMap(({ path }) => [...parentsOf(path), path]));
  const filled = new Set(local.map(({ path }) => parentOf(path)));
  for (const { path, content } of local)
    if (
      content === DIRECTORY &&
      !filled.has(path) &&
      !before.has(path) &&
      parentsOf(path).every((one) => sent.has(one))
    )
      sent.add(path);
  const rest = deployed.files.filter(({ path }) => !sent.has(path) && !isChanged.has(path));
  const emptied = new Set(changed.flatMap(parentsOf)).difference(
    new Set(rest.flatMap(({ path, content }) => (isFile(content) ? parentsOf(path) : []))),
  );
  const here = contentsByPath(local);
  const isIn = (contents: ReadonlyMap<string, string>, path: string): boolean =>
    contents.has(path) && isFile(contents.get(path)) === isFile(here.get(path));
  const wasFound = new Set(deployed.files.flatMap(({ path, isFound }) => (isFound ? path : [])));
  const earlier = [...previousFilesOf(changed, before), ...deployed.earlier];
  return {
    sent,
    notes: {
      kept: rest.filter(({ path }) => !emptied.has(path)),
      found: [...sent].filter(
        (path) => wasFound.has(path) || (!isIn(before, path) && nodes.some((now) => isIn(now, path))),
      ),
      earlier: [...new Map(earlier.map((file) => [`${file.content} ${file.path}`, file])).values()].slice(
        0,
        Math.max(changed.length, MAX_STORED_FOLDER_ENTRIES),
      ),
    },
  };
}

function hasFileAbove(path: string, contents: ReadonlyMap<string, string>): boolean {
  return parentsOf(path).some((parent) => isFile(contents.get(parent)));
}

/** Directories do not count. */
function changedPathsOf(deployed: readonly ListedFile[], local: readonly ListedFile[]): readonly string[] {
  const [before, here] = [contentsByPath(deployed), contentsByPath(local)];
  return [...new Set([...before.keys(), ...here.keys()])]
    .filter((path) => before.get(path) !== here.get(path) && (isFile(before.get(path)) || isFile(here.get(path))))
    .sort();
}

function previousFilesOf(paths: readonly string[], before: ReadonlyMap<string, string>): readonly ListedFile[] {
  return paths.map((path) => ({ path, content: before.get(path) ?? ABSENT }));
}

function withPathIn(paths: readonly string[]): (file: ListedFile) => boolean {
  const set = new Set(paths);
  return ({ path }) => set.has(path);
}

function trackedPathsOf(files: readonly DeployedFile[]): ReadonlySet<string> {
  return new Set(files.flatMap(({ path, isTracked }) => (isTracked ? path : [])));
}
