// Finds out whether the task of an update has changed its data before it failed. If not, the old version can return.
//
// A file's change time decides, because reading everything before the start would make visitors wait. But entrypoints
// run chown, and databases create lock files, without changing anything. So the topmost files are noted before the
// start, and are compared more exactly.

import type { Stats } from "node:fs";
import { readdir, stat } from "node:fs/promises";
import { posix } from "node:path";
import type { TaskId } from "#core/base/ids.ts";
import { localDataOf } from "#core/facts/volumes/task-data.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { DataCheck } from "#core/model/records.ts";
import type { Clock } from "#ports/clock.ts";
import { type EngineVolumes, isInDockerFolder } from "#ports/engine-volumes.ts";
import { walk, type WalkedEntry } from "./base/walk.ts";

/** These limit the delay of a start to about 50 ms for each volume. */
const MAX_NOTED_FILES = 500;
const MAX_NOTED_DEPTH = 3;
const MAX_NOTED_FOLDER_BYTES = 65_536;
/** The task's next attempt waits for the check, and so do held requests. */
const MAX_CHECK_MS = 20_000;
/** Longer than the default progress deadline. A later exit is an ordinary crash. */
const WATCH_MS = 900_000;
/** The kernel's clock for files is up to one tick behind. */
const TICK_MS = 10;
const LOCK_FILE = /(-shm|\.pid|\.lock|\.sock)$/;
/** SQLite creates these when it opens a database. They matter only if they have content. */
const JOURNAL = /-(wal|journal)$/;

type Entry = Pick<WalkedEntry, "path" | "location" | "stats">;
type Place = { readonly target: string; readonly root: string; readonly noted: ReadonlyMap<string, string> };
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
      const noted = root === undefined ? undefined : await noteTopFiles(root).catch(() => undefined);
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
    for (const { target, root, noted } of places) {
      const changeAt = (path: string): DataCheck => ({
        changedPath: posix.join(target, Buffer.from(path, "latin1").toString()),
      });
      const missing = new Set(noted.keys());
      for await (const entry of dataFilesOf(root)) {
        const { path, stats } = entry;
        if (missing.delete(path) ? noted.get(path) !== (await describe(entry)) : stats.ctimeMs >= sinceMs)
          return changeAt(path);
        if (this.#clock.bootMs() > deadlineMs) return undefined;
      }
      const [deletedPath] = missing;
      if (deletedPath !== undefined) return changeAt(deletedPath);
    }
    return this.#clock.nowMs() < sinceMs ? undefined : {};
  }

  /** Docker mounts other volumes only while a container runs. */
  async #folderOf(name: string): Promise<string | undefined> {
    const volume = await this.#volumes.inspect(name).catch(() => undefined);
    return volume !== undefined && isInDockerFolder(volume) ? volume.path : undefined;
  }
}

async function noteTopFiles(root: string): Promise<ReadonlyMap<string, string>> {
  const noted = new Map<string, string>();
  for (let depth = 1; depth <= MAX_NOTED_DEPTH; depth++) {
    const enters = ({ path, stats }: Entry): boolean => path.split("/").length < depth && isSmallFolder(stats);
    for await (const entry of dataFilesOf(root, enters)) {
      if (!noted.has(entry.path)) noted.set(entry.path, await describe(entry));
      if (noted.size >= MAX_NOTED_FILES) return noted;
    }
  }
  return noted;
}

/** Yields `root` itself first, which may be a single file. */
async function* dataFilesOf(root: string, enters?: (folder: Entry) => boolean): AsyncGenerator<Entry> {
  yield { path: "", location: Buffer.from(root), stats: await stat(root) };
  for await (const entry of walk(root, enters)) {
    const { path, stats } = entry;
    if (!LOCK_FILE.test(path) && !(JOURNAL.test(path) && stats.size === 0)) yield entry;
  }
}

function isSmallFolder(stats: Stats): boolean {
  return stats.isDirectory() && stats.size <= MAX_NOTED_FOLDER_BYTES;
}

async function describe({ location, stats }: Entry): Promise<string> {
  const { ino, mode, uid, gid, size, mtimeMs } = stats;
  if (!isSmallFolder(stats)) return [ino, mode, uid, gid, size, mtimeMs].join(" ");
  const names = (await readdir(location)).filter((name) => !LOCK_FILE.test(name) && !JOURNAL.test(name));
  return [ino, mode, uid, gid, Bun.hash(names.sort().join("/"))].join(" ");
}
