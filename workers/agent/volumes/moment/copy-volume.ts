// Copies the parts of one volume that change: ahead of the pause those that may change later, and during the pause
// those that have changed since the first listing.

import { mkdir } from "node:fs/promises";
import { DavitError } from "#core/base/errors.ts";
import type { EarlierAttempts } from "#core/protocol/moment-calls.ts";
import { parentOf } from "#core/volumes/merge-files.ts";
import { isHarmlessFileError } from "../base/file-errors.ts";
import { programError, runProgram } from "../base/program.ts";
import { availableSpace } from "../base/space.ts";
import { allowanceAfter, chooseFiles, chooseFolders, logSegmentTest, type MeasuredFile } from "./choose-copies.ts";
import {
  copyFiles,
  type CopySource,
  diskBytesOf,
  type FileCopy,
  measureFiles,
  supportsReflinks,
} from "./copy-files.ts";
import { type FileState, forEachDifference, forEachState, listStates, pathInput } from "./file-states.ts";

/** No pause is long enough for more, and each copy may need a mount. */
const MAX_CHANGING_FILES = 20_000;

export const FOLDER_ARCHIVE_OPTIONS = ["--numeric-owner", "--acls", "--xattrs", "--xattrs-include=*"] as const;

/** `firstListing` was made before the disk was flushed, so every later write shows, also one through a memory map. */
export type ListedVolume = {
  readonly name: string;
  readonly dataPath: string;
  readonly workDir: string;
  /** A folder on the disk that must have the space for copies. */
  readonly copyDisk: string;
  readonly firstListing: string;
};

export type PreparedVolume = ListedVolume &
  CopySource & {
    /** The copies that were made ahead of the pause, by the record of their file. */
    readonly earlyCopies: ReadonlyMap<string, FileCopy>;
    /** The folders whose list of names is copied. */
    readonly folders: ReadonlySet<string>;
  };

export type CopiedVolume = ListedVolume & {
  /** The listing of the moment. */
  readonly listing: string;
  readonly copies: readonly FileCopy[];
  /** A tar archive of `archived`: the copied folders without their files, and the links and special files in them. */
  readonly archive: string;
  readonly archived: readonly FileState[];
  /** The files and folders in copied folders that are read in place. */
  readonly inPlace: readonly FileState[];
};

export function latestListingOf({ workDir }: ListedVolume): string {
  return `${workDir}/latest`;
}

/** Lists the volume again, and returns one of the files that differ from `listing`. */
export async function findChangeSince(
  volume: ListedVolume,
  listing: string,
  signal: AbortSignal,
): Promise<FileState | undefined> {
  const latest = await listStates(volume.dataPath, latestListingOf(volume), { signal });
  let found: FileState | undefined;
  await forEachDifference([listing, latest], signal, (state) => void (found = state));
  return found;
}

export async function copyAhead(
  volume: ListedVolume,
  listing: string,
  { sinceMs, pauses }: EarlierAttempts,
  signal: AbortSignal,
): Promise<PreparedVolume> {
  const { dataPath, workDir, copyDisk } = volume;
  const allowance = allowanceAfter(pauses);
  const changing = await findChangedFiles(volume, listing, signal);
  const changingPaths = new Set(changing.map(({ path }) => path));
  const isResting = ({ kind, path }: FileState): boolean => kind === "file" && !changingPaths.has(path);
  const resting = await measureFiles(dataPath, await findNewest(listing, isResting, allowance.files));
  const space = await availableSpace(copyDisk);
  // A file that changes after its early copy needs a second one, and the services need some space too.
  const maxBytes = (space.bytes - diskBytesOf(changing)) / 3;
  const chosen = chooseFiles(resting, { sinceMs, allowance, maxBytes, isLogSegment: logSegmentTest(changing) });
  const source = { dataPath, copyDisk, hasReflinks: copyDisk === dataPath && (await supportsReflinks(workDir)) };
  const copies = await copyFiles(source, chosen, `${workDir}/early`, signal);
  return {
    ...volume,
    ...source,
    earlyCopies: new Map(copies.map((copy) => [copy.state.record, copy])),
    folders: await findFoldersToCopy(listing, Math.min(allowance.names, Math.ceil(space.inodes / 3))),
  };
}

/** The result is right only if nothing writes meanwhile. `target` is a new folder. */
export async function copyChanges(volume: PreparedVolume, target: string, signal: AbortSignal): Promise<CopiedVolume> {
  const { dataPath, earlyCopies, folders } = volume;
  await mkdir(target);
  const listing = await listStates(dataPath, `${target}/listing`, { signal });
  const copies = [...(await copyFiles(volume, await findChangedFiles(volume, listing, signal), target, signal))];
  const copiedPaths = new Set(copies.map(({ state }) => state.path));
  const [archived, inPlace]: [FileState[], FileState[]] = [[], []];
  await forEachState(listing, (state) => {
    const { record, path, kind } = state;
    if (copiedPaths.has(path)) return;
    const earlyCopy = earlyCopies.get(record);
    if (earlyCopy !== undefined) copies.push(earlyCopy);
    else if (kind === "folder" && folders.has(path)) archived.push(state);
    else if (folders.has(parentOf(path))) (kind === "other" ? archived : inPlace).push(state);
  });
  const archive = `${target}/folders.tar`;
  await archiveEntries(dataPath, archived, archive, signal);
  return { ...volume, listing, copies, archive, archived, inPlace };
}

async function findChangedFiles(
  { dataPath, firstListing }: ListedVolume,
  listing: string,
  signal: AbortSignal,
): Promise<readonly MeasuredFile[]> {
  const files: FileState[] = [];
  await forEachDifference([firstListing, listing], signal, (state, isLater) => {
    if (isLater && state.kind === "file" && files.push(state) > MAX_CHANGING_FILES)
      throw new DavitError("conflict", `more than ${MAX_CHANGING_FILES} files are changing`);
  });
  return await measureFiles(dataPath, files);
}

/** Returns the entries that have changed last, the newest first. */
async function findNewest(
  listing: string,
  matches: (state: FileState) => boolean,
  count: number,
): Promise<readonly FileState[]> {
  const found: FileState[] = [];
  await forEachState(listing, (state) => {
    if (matches(state) && found.push(state) > 2 * count) found.splice(0, count + 1);
  });
  return found.toReversed().slice(0, count);
}

async function findFoldersToCopy(listing: string, maxNames: number): Promise<ReadonlySet<string>> {
  const newest = await findNewest(listing, ({ kind }) => kind === "folder", maxNames / 4);
  const nameCounts = new Map(newest.map(({ path }) => [path, 0]));
  await forEachState(listing, ({ path }) => {
    const count = nameCounts.get(parentOf(path));
    if (count !== undefined) nameCounts.set(parentOf(path), count + 1);
  });
  return chooseFolders(nameCounts, maxNames);
}

async function archiveEntries(
  dataPath: string,
  entries: readonly FileState[],
  archive: string,
  signal: AbortSignal,
): Promise<void> {
  const create = ["tar", "--create", "--format=posix", "--ignore-failed-read", `--file=${archive}`];
  const selection = ["--no-recursion", "--null", "--no-unquote", "--files-from=-"];
  const result = await runProgram([...create, ...FOLDER_ARCHIVE_OPTIONS, ...selection], {
    signal,
    cwd: dataPath,
    input: pathInput(entries.map(({ path }) => path).sort()),
    untrustedFolders: [dataPath],
    ignoreError: (line) => isHarmlessFileError(line, false),
  });
  if (result.stderrLines.length > 0 || result.exitCode > 1) throw programError("cannot copy the folders", result);
}
