// Finds out whether the task of an update has changed its data before it failed. If not, the old version can return.
//
// A file's change time decides, because reading everything before the start would make visitors wait. But entrypoints
// run chown, copy default files and create empty folders, and databases create lock files, without changing anything.
// So the topmost files are noted before the start, and are compared more exactly. What is in doubt counts as changed.

import type { Stats } from "node:fs";
import { lstat, realpath } from "node:fs/promises";
import { posix } from "node:path";
import type { TaskId } from "#core/base/ids.ts";
import { localDataOf } from "#core/facts/volumes/local-data.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { DataCheck } from "#core/model/records.ts";
import type { Clock } from "#ports/clock.ts";
import { type EngineVolumes, isInDockerFolder } from "#ports/engine-volumes.ts";
import { childrenOf, namesIn, walk, type WalkedEntry } from "./base/walk.ts";
import { contentOf, UNREAD } from "./transfer/list-files.ts";

/** These limit the delay of a start to about 50 ms for each volume. */
const MAX_NOTED_FILES = 500;
const MAX_NOTED_DEPTH = 3;
const MAX_NOTED_FOLDER_BYTES = 65_536;
/** Noted files are compared by content within these limits. The time matters for a disk that must seek each file. */
const MAX_READ_FILE_BYTES = 65_536;
const MAX_READ_BYTES = 4_194_304;
const MAX_READ_MS = 250;
/** About 300,000 names. Listing a folder holds all of them in memory at once. */
const MAX_CHECKED_FOLDER_BYTES = 8_388_608;
/** The task's next attempt waits for the check, and so do held requests. */
const MAX_CHECK_MS = 20_000;
/** Longer than the default progress deadline. A later exit is an ordinary crash. */
const WATCH_MS = 900_000;
/** The kernel's clock for files is up to one tick behind. */
const TICK_MS = 10;
/** Lock files, and what Python compiles from the code of whichever version runs. */
const DISPOSABLE = /(-shm|\.pid|\.lock|\.sock)$|(^|\/)__pycache__(\/|$)/;
/** SQLite creates these when it opens a database. They matter only if they have content. */
const JOURNAL = /-(wal|journal)$/;

type Entry = Pick<WalkedEntry, "path" | "location" | "stats">;
/** `value` is a hash of a folder's names, a hash of a file's content, or else what a write would change. */
type Note = { readonly kind: "names" | "content" | "times"; readonly attributes: string; readonly value: string };
type Place = { readonly target: string; readonly root: string; readonly noted: ReadonlyMap<string, Note> };
type Watch = { readonly sinceMs: number; readonly places: readonly Place[] };

export class DataWatch {
  readonly #volumes: Pick<EngineVolumes, "inspect">;
  readonly #clock: Pick<Clock, "nowMs" | "bootMs" | "after">;
  readonly #watches = new Map<TaskId, Watch>();

  constructor(volumes: Pick<EngineVolumes, "inspect">, clock: Pick<Clock, "nowMs" | "bootMs" | "after">) {
    this.#volumes = volumes;
    this.#clock = clock;
  }

  /** Call it before the task's first start. Never rejects: data that cannot be read gets no result. */
  async begin({ taskId, container, imageVolumes = {} }: TaskAssignment): Promise<void> {
    const sinceMs = this.#clock.nowMs() - TICK_MS;
    const places: Place[] = [];
    for (const { kind, source, target } of localDataOf(container, Object.keys(imageVolumes))) {
      const root = kind === "hostFolder" ? source : await this.#folderOf(imageVolumes[source] ?? source);
      const noted = root === undefined ? undefined : await noteTopFiles(root, this.#clock).catch(() => undefined);
      if (root === undefined || noted === undefined) return;
      places.push({ target, root, noted });
    }
    this.#watches.set(taskId, { sinceMs, places });
    this.#clock.after(WATCH_MS, () => void this.#watches.delete(taskId));
  }

  /** Resolves with undefined if the answer is not known, as after a restart of the agent. Never rejects. */
  async check(taskId: TaskId): Promise<DataCheck | undefined> {
    const watch = this.#watches.get(taskId);
    const result = watch && (await this.#compare(watch).catch(() => undefined));
    if (result === undefined || result.changedPath !== undefined) this.#watches.delete(taskId);
    return result;
  }

  async #compare({ sinceMs, places }: Watch): Promise<DataCheck | undefined> {
    const deadlineMs = this.#clock.bootMs() + MAX_CHECK_MS;
    for (const place of places) {
      for await (const { path, hasChanged } of compareFiles(place, sinceMs)) {
        if (hasChanged) return { changedPath: posix.join(place.target, Buffer.from(path, "latin1").toString()) };
        if (this.#clock.bootMs() > deadlineMs) return undefined;
      }
    }
    return this.#clock.nowMs() < sinceMs ? undefined : {};
  }

  /** Docker mounts other volumes only while a container runs. */
  async #folderOf(name: string): Promise<string | undefined> {
    const volume = await this.#volumes.inspect(name).catch(() => undefined);
    return volume !== undefined && isInDockerFolder(volume) ? volume.path : undefined;
  }
}

async function noteTopFiles(root: string, clock: Pick<Clock, "bootMs">): Promise<ReadonlyMap<string, Note>> {
  const noted = new Map<string, Note>();
  const readUntilMs = clock.bootMs() + MAX_READ_MS;
  let readBytes = 0;
  for (let depth = 1; depth <= MAX_NOTED_DEPTH; depth++) {
    const enters = ({ path, stats }: Entry): boolean => path.split("/").length < depth && isSmallFolder(stats);
    for await (const entry of dataFilesOf(root, enters)) {
      const { path, stats } = entry;
      if (noted.has(path)) continue;
      const isRead = isSmallFile(stats) && readBytes + stats.size <= MAX_READ_BYTES && clock.bootMs() < readUntilMs;
      if (isRead) readBytes += stats.size;
      noted.set(path, await noteOf(entry, isRead));
      if (noted.size >= MAX_NOTED_FILES) return noted;
    }
  }
  return noted;
}

/** Yields each present file, and then the noted ones that are gone. */
async function* compareFiles(
  { root, noted }: Place,
  sinceMs: number,
): AsyncGenerator<{ readonly path: string; readonly hasChanged: boolean }> {
  const missing = new Set(noted.keys());
  const newFolders = new Set<string>();
  let currentNewFolder: string | undefined;
  for await (const entry of dataFilesOf(root)) {
    const { path, stats } = entry;
    const note = noted.get(path);
    missing.delete(path);
    if (newFolders.delete(path)) currentNewFolder = path;
    if (currentNewFolder !== undefined && `${path}/`.startsWith(`${currentNewFolder}/`)) {
      yield { path, hasChanged: !stats.isDirectory() };
    } else if (note === undefined) {
      yield { path, hasChanged: stats.ctimeMs >= sinceMs };
    } else {
      const added = await foldersAddedTo(
        entry,
        note,
        (child) => !noted.has(child.path) && child.stats.ctimeMs >= sinceMs,
      );
      for (const folder of added ?? []) newFolders.add(folder);
      yield { path, hasChanged: added === undefined };
    }
  }
  for (const path of missing) yield { path, hasChanged: true };
}

/** Returns the paths of the entry's new folders, or undefined if it differs from its note in any other way. */
async function foldersAddedTo(
  entry: Entry,
  note: Note,
  mayBeNew: (child: Entry) => boolean,
): Promise<readonly string[] | undefined> {
  const { kind, attributes, value } = await noteOf(entry, note.kind === "content" && isSmallFile(entry.stats));
  if (kind !== note.kind || attributes !== note.attributes) return undefined;
  if (value === note.value) return [];
  if (kind !== "names") return undefined;
  const added: string[] = [];
  const otherNames: string[] = [];
  for await (const child of childrenOf(entry.location)) {
    const path = entry.path === "" ? child.path : `${entry.path}/${child.path}`;
    if (child.stats.isDirectory() && isLastingName(child.path) && mayBeNew({ ...child, path })) added.push(path);
    else otherNames.push(child.path);
  }
  // An old folder that was emptied looks new too, but its name is then missing here.
  return hashOfNames(otherNames) === note.value ? added : undefined;
}

/** Yields `root` itself first, which may be a single file. Only the way to `root` may lead through a link. */
async function* dataFilesOf(root: string, enters?: (folder: Entry) => boolean): AsyncGenerator<Entry> {
  const location = await realpath(root);
  const top = { path: "", location: Buffer.from(location), stats: await lstat(location) };
  yield top;
  refuseHugeFolder(top);
  for await (const entry of walk(location, enters)) {
    const { path, stats } = entry;
    if (!DISPOSABLE.test(path) && !(JOURNAL.test(path) && stats.size === 0)) yield entry;
    refuseHugeFolder(entry);
  }
}

function refuseHugeFolder({ path, stats }: Entry): void {
  if (stats.isDirectory() && stats.size > MAX_CHECKED_FOLDER_BYTES) throw new Error(`${path} has too many files`);
}

function isSmallFolder(stats: Stats): boolean {
  return stats.isDirectory() && stats.size <= MAX_NOTED_FOLDER_BYTES;
}

function isSmallFile(stats: Stats): boolean {
  return (stats.isFile() || stats.isSymbolicLink()) && stats.size <= MAX_READ_FILE_BYTES;
}

/** A folder must keep its inode, because one that takes its place brings files with old change times. */
async function noteOf(entry: Entry, isRead: boolean): Promise<Note> {
  const { ino, mode, uid, gid, size, mtimeMs } = entry.stats;
  const attributes = [mode, uid, gid].join(" ");
  if (isSmallFolder(entry.stats))
    return { kind: "names", attributes: `${attributes} ${ino}`, value: hashOfNames(await namesIn(entry.location)) };
  const content = isRead ? await contentOf(entry).catch(() => UNREAD) : UNREAD;
  return content === UNREAD
    ? { kind: "times", attributes, value: [ino, size, mtimeMs].join(" ") }
    : { kind: "content", attributes, value: content };
}

function hashOfNames(sortedNames: readonly string[]): string {
  return String(Bun.hash(sortedNames.filter(isLastingName).join("/")));
}

function isLastingName(name: string): boolean {
  return !DISPOSABLE.test(name) && !JOURNAL.test(name);
}
