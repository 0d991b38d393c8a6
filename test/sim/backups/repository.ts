// Models the restic repository of the whole cluster, which outlives its hosts. As in restic, a backup takes a shared
// lock, a removal takes the only one, reading takes none, and a killed process leaves its lock behind.

import { DavitError } from "#core/base/errors.ts";
import type { ListedSnapshot } from "#core/model/cluster/cluster-backup.ts";
import type { StoreFile } from "../fakes/sim-store.ts";
import type { NodeOperation } from "./node-operation.ts";

const STALE_LOCK_MS = 1_800_000;
const LOCK_MS = 100;
const UPLOAD_MS = 600;
export const LOCKED_ERROR = "unable to create lock in backend: repository is already locked";

/** `content` has the writes of some data, or the text of a stream. */
export type StoredSnapshot = ListedSnapshot & { readonly content: readonly string[] };

type Lock = { readonly owner: NodeOperation; readonly isExclusive: boolean; readonly atMs: number };

export class SimRepository {
  readonly snapshots = new Map<string, StoredSnapshot>();
  /** The snapshots that restic was told to remove. A killed restic leaves some of them. */
  readonly expired = new Set<string>();
  /** The coordinator's database, by the text that stands for it in an index. */
  readonly states = new Map<string, StoreFile>();
  isCreated = false;
  trouble: "full" | "absent" | "unreachable" | undefined;
  /** Is added to the times of snapshots and locks, so that backups expire within a run. */
  skippedMs = 0;
  /** Is called when a node is about to write, if only a lock. */
  onWrite: () => void = () => {};
  /** Is called when a snapshot has come or gone. */
  onChange: () => void = () => {};
  readonly #locks = new Set<Lock>();
  #count = 0;

  create(): void {
    this.onWrite();
    if (this.trouble !== undefined) throw resticError("create repository failed");
    this.isCreated = true;
  }

  list(): readonly ListedSnapshot[] {
    this.#open();
    return [...this.snapshots.values()]
      .map(({ content: _content, ...listed }) => listed)
      .sort((a, b) => a.atMs - b.atMs);
  }

  read(id: string): readonly string[] {
    this.#open();
    const snapshot = this.snapshots.get(id);
    if (snapshot === undefined) throw resticError(`no matching ID found for prefix "${id}"`);
    return snapshot.content;
  }

  /** A snapshot has the time at which restic began, by its node's clock. */
  save(
    owner: NodeOperation,
    { label, tags }: Pick<ListedSnapshot, "label" | "tags">,
    read: () => readonly string[],
  ): Promise<StoredSnapshot> {
    const atMs = this.#nowMs(owner);
    return this.#withLock(owner, false, async () => {
      const content = [...read()];
      await owner.spend(UPLOAD_MS);
      this.#openToWrite();
      const snapshot = { id: `${++this.#count}`.padStart(8, "0"), atMs, label, tags, content };
      this.snapshots.set(snapshot.id, snapshot);
      owner.log(`saves ${label} as ${snapshot.id}`);
      this.onChange();
      return snapshot;
    });
  }

  /** restic removes the snapshots in no particular order. */
  remove(owner: NodeOperation, ids: readonly string[]): Promise<void> {
    return this.#withLock(owner, true, async () => {
      for (const id of ids) this.expired.add(id);
      const first = ids.filter(() => owner.host.chance.happens(0.5));
      for (const part of [first, ids]) {
        await owner.spend(UPLOAD_MS);
        this.#open();
        owner.log(`removes ${part.filter((id) => this.snapshots.delete(id)).join(" ")}`);
        this.onChange();
      }
    });
  }

  unlock(owner: NodeOperation): void {
    this.#open();
    this.onWrite();
    for (const lock of this.#locks) {
      const isKnownDead = lock.owner.host === owner.host || this.#nowMs(owner) - lock.atMs > STALE_LOCK_MS;
      if (lock.owner.wasKilled && isKnownDead) this.#locks.delete(lock);
    }
  }

  async #withLock<Result>(owner: NodeOperation, isExclusive: boolean, work: () => Promise<Result>): Promise<Result> {
    this.#openToWrite();
    if (this.#locks.values().some((other) => isExclusive || other.isExclusive)) throw resticError(LOCKED_ERROR);
    const lock = { owner, isExclusive, atMs: this.#nowMs(owner) };
    this.#locks.add(lock);
    try {
      await owner.spend(LOCK_MS);
      return await work();
    } finally {
      this.#locks.delete(lock);
    }
  }

  #nowMs({ host }: NodeOperation): number {
    return host.clock.nowMs() + this.skippedMs;
  }

  #open(): void {
    if (this.trouble === "unreachable") throw resticError("unable to open repository: connection refused");
    if (!this.isCreated || this.trouble === "absent")
      throw resticError("unable to open config file: stat config: no such file or directory");
  }

  #openToWrite(): void {
    this.#open();
    this.onWrite();
    if (this.trouble === "full") throw resticError("unable to save data: no space left on device");
  }
}

function resticError(message: string): DavitError {
  return new DavitError("unavailable", message);
}
