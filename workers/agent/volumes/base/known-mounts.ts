// Remembers which mount a folder or volume was on. Without that disk, its path may show older or stray files, which
// look like data. The record stays on the host, so that a reinstalled host may lay out its disks in another way.

import { readFileSync } from "node:fs";
import { realpath } from "node:fs/promises";
import { join } from "node:path";
import { deepEqual } from "#core/base/canonical.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { findMountOf, MOUNT_TABLE_PATH } from "#core/facts/volumes/volume-mounts.ts";
import { readIfExistsSync } from "#disk/read-file.ts";
import { writeDurably } from "../../os/disk.ts";
import { type FolderFacts, inspectFolder } from "./inspect-folder.ts";

/** The volumes of previews come and go, so only the newest are kept. */
const MAX_RECORDS = 2_000;

type KnownMount = { readonly mountPoint: string; readonly directory: string };

export type Mounts = Pick<KnownMounts, "findMissing" | "watch" | "accept">;

export class KnownMounts {
  readonly #stateDir: string;
  readonly #readTable: () => string;
  readonly #file: string;
  readonly #records: Map<string, KnownMount>;
  readonly #saves = new SerialQueue();
  #isSaved = true;

  constructor(stateDir: string, readTable = (): string => readFileSync(MOUNT_TABLE_PATH, "utf8")) {
    this.#stateDir = stateDir;
    this.#readTable = readTable;
    this.#file = join(stateDir, "mounts.json");
    this.#records = new Map(parseRecords(readIfExistsSync(this.#file)));
  }

  /** Inspects a folder, and remembers nothing. */
  async inspect(path: string): Promise<FolderFacts> {
    return (await this.#look(path)).facts;
  }

  /** Returns the mount point of the folder's disk, if the path now shows the files that lie under it. */
  async findMissing(path: string): Promise<string | undefined> {
    return this.#records.has(path) ? (await this.inspect(path)).missingMount : undefined;
  }

  /** Inspects a folder, and remembers its mount unless that is missing. */
  async watch(path: string): Promise<FolderFacts> {
    const { facts, record } = await this.#look(path);
    if (facts.directory !== undefined && facts.missingMount === undefined) await this.#put(path, record);
    return facts;
  }

  /** Call it when the owner has agreed to what is at the path now. */
  async accept(path: string): Promise<void> {
    if (this.#records.has(path)) await this.#put(path, (await this.#look(path)).record);
  }

  async #look(path: string): Promise<{ readonly facts: FolderFacts; readonly record?: KnownMount }> {
    const facts = await inspectFolder(path);
    const { directory } = facts;
    if (directory === undefined) return { facts };
    // The look at the folder comes first, because it makes an automounter mount the disk.
    const table = this.#readTable();
    const mountPoint = findMountOf(table, await realpath(path).catch(() => path));
    const known = this.#records.get(path);
    const isUncovered =
      known !== undefined && known.mountPoint !== mountPoint && findMountOf(table, known.mountPoint) === mountPoint;
    // The agent's own disk cannot be missing. If that has another place, the owner has moved the whole system.
    const isOnOtherDisk = mountPoint !== "/" && mountPoint !== findMountOf(table, this.#stateDir);
    return {
      facts: {
        ...facts,
        ...(isOnOtherDisk && { isOnOtherDisk }),
        ...(isUncovered && directory !== known.directory && { missingMount: known.mountPoint }),
      },
      ...(isOnOtherDisk && { record: { mountPoint, directory } }),
    };
  }

  /** A full disk must not keep a task from starting, so a failed save is only repeated at the next look. */
  async #put(path: string, record: KnownMount | undefined): Promise<void> {
    if (this.#isSaved && deepEqual(this.#records.get(path), record)) return;
    this.#records.delete(path);
    if (record !== undefined) this.#records.set(path, record);
    this.#isSaved = await this.#saves
      .run(() => writeDurably(this.#file, JSON.stringify([...this.#records].slice(-MAX_RECORDS))))
      .then(
        () => true,
        () => false,
      );
  }
}

/** A damaged file must not keep the agent from starting. */
function parseRecords(text = "[]"): Iterable<readonly [string, KnownMount]> {
  try {
    return new Map(JSON.parse(text) as [string, KnownMount][]);
  } catch {
    return [];
  }
}
