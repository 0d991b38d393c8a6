// Keeps the stored folders of this node's tasks: uploaded folders that tasks mount, split into layers like an image.
// The coordinator offers a folder, sends the layers that the node lacks, and offers it again. The node then unpacks it.
// Layers stay as long as their folder, so that a new version of the folder needs only its changed layers.

import { mkdir, readdir, readFile, rename, rm, stat, utimes } from "node:fs/promises";
import { join } from "node:path";
import { DavitError, DiskFullError, reasonOf } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { type ImageBlob, shortReference } from "#core/model/services/image.ts";
import type { OfferBlobsResponse } from "#core/protocol/image-calls.ts";
import type { BlobStore } from "#images/blob-store.ts";
import type { FolderListing } from "#images/list-folder.ts";
import type { Clock } from "#ports/clock.ts";
import { writeDurably } from "../os/disk.ts";
import { syncDirectory } from "../os/write-folder.ts";

/** A task's wait ends after this time, so that the planner can tell whether a coordinator is connected. */
export const FOLDER_WAIT_MS = 30_000;
const RECORD_FILE = "folder.json";

type FolderRecord = { readonly reference: string; readonly layers: readonly ImageBlob[] };

export type NodeFoldersInput = {
  /** The directory for layers and unpacked folders. */
  readonly directory: string;
  readonly clock: Clock;
  readonly hash: (text: string) => string;
  /** Returns the references of the folders that this node's tasks mount. */
  readonly assignedFolders: () => readonly string[];
};

export class NodeFolders {
  readonly #input: NodeFoldersInput;
  readonly #records = new Map<string, FolderRecord>();
  readonly #waiters = new Map<string, PromiseWithResolvers<void>>();
  /** Offers and cleanups run one at a time, so that nothing is deleted while it is unpacked. */
  readonly #queue = new SerialQueue();
  #store: Promise<BlobStore> | undefined;

  private constructor(input: NodeFoldersInput) {
    this.#input = input;
  }

  /** Deletes what an interrupted unpacking or removal has left. */
  static async load(input: NodeFoldersInput): Promise<NodeFolders> {
    const folders = new NodeFolders(input);
    const directory = join(input.directory, "unpacked");
    for (const name of await readdir(directory).catch(() => [])) {
      const path = join(directory, name);
      const record = await readFile(join(path, RECORD_FILE), "utf8")
        .then((text) => JSON.parse(text) as FolderRecord)
        .catch(() => undefined);
      if (record !== undefined && folders.#directoryOf(record.reference) === path)
        folders.#records.set(record.reference, record);
      else await rm(path, { recursive: true, force: true });
    }
    return folders;
  }

  get references(): ReadonlySet<string> {
    return new Set(this.#records.keys());
  }

  /**
   * Resolves when the folder is unpacked. Rejects with `unavailable` if that takes long; the transfer goes on. Calls for
   * the same folder must not overlap.
   */
  async fetch(reference: string): Promise<void> {
    if (this.#records.has(reference)) return;
    const waiter = Promise.withResolvers<void>();
    this.#waiters.set(reference, waiter);
    const timer = this.#input.clock.after(FOLDER_WAIT_MS, () =>
      waiter.reject(new DavitError("unavailable", `${shortReference(reference)} has not arrived yet`)),
    );
    try {
      await waiter.promise;
    } finally {
      timer.cancel();
      this.#waiters.delete(reference);
    }
  }

  /** Returns the host path of a folder for a new container. Throws `not_found`. */
  async prepareMount(reference: string): Promise<string> {
    const directory = this.#directoryOf(reference);
    const nowSeconds = this.#input.clock.nowMs() / 1_000;
    try {
      await utimes(join(directory, RECORD_FILE), nowSeconds, nowSeconds);
      return join(directory, "files");
    } catch {
      this.#records.delete(reference);
      throw new DavitError("not_found", `${shortReference(reference)} is gone from this host; it is fetched again`);
    }
  }

  /** No container has used the volume yet, so any file in it is from an interrupted call. */
  fillVolume(reference: string, path: string, only?: ReadonlySet<string>): Promise<void> {
    return this.#queue.run(async () => {
      const { unpackFolder } = await import("./unpack-folder.ts");
      for (const name of await readdir(path)) await rm(join(path, name), { recursive: true });
      await unpackFolder(path, this.#records.get(reference)?.layers ?? [], await this.#openStore(), true, only);
    });
  }

  listFiles(reference: string): Promise<FolderListing> {
    return this.#queue.run(async () => {
      const { listStoredFolder } = await import("#images/list-folder.ts");
      return await listStoredFolder(this.#records.get(reference)?.layers ?? [], await this.#openStore());
    });
  }

  /**
   * Returns the layers to send. If none is missing, unpacks the folder. `layers` is undefined if the coordinator does
   * not have the folder.
   */
  offer(reference: string, layers: readonly ImageBlob[] | undefined): Promise<OfferBlobsResponse> {
    return this.#queue.run(async () => {
      if (this.#records.has(reference)) return { missing: [] };
      if (layers === undefined) {
        this.#failWaiter(
          reference,
          "the coordinator does not have them, as after a restore; deploy again to send them",
        );
        return { missing: [] };
      }
      const store = await this.#openStore();
      const missing = await store.findMissing(
        layers.map(({ digest }) => digest),
        this.#input.clock.nowMs(),
      );
      if (missing.length === 0) await this.#unpack({ reference, layers }, store);
      return { missing };
    });
  }

  /** Appends to a layer of the folder, starting at `offset`. */
  async receive(reference: string, layer: ImageBlob, offset: number, bytes: AsyncIterable<Uint8Array>): Promise<void> {
    try {
      await (await this.#openStore()).receive(layer, offset, bytes);
    } catch (error) {
      if (error instanceof DiskFullError)
        this.#failWaiter(reference, `the disk of ${this.#input.directory} is too full`);
      throw error;
    }
  }

  /**
   * Deletes unused folders and layers. Keeps the folders of this node's tasks. Also keeps the last used version of each
   * folder in `references`, because a service that is scaled to zero may need it again. Returns false if a task still
   * has a folder that the cluster no longer stores.
   */
  prune(references: readonly string[]): Promise<boolean> {
    return this.#queue.run(async () => {
      const lastUsed = await this.#lastUsedOfEachName(
        [...this.#records.keys()].filter((each) => references.includes(each)),
      );
      for (const reference of this.#records.keys()) {
        if (lastUsed.includes(reference) || this.#input.assignedFolders().includes(reference)) continue;
        this.#records.delete(reference);
        await rm(join(this.#directoryOf(reference), RECORD_FILE), { force: true });
        await rm(this.#directoryOf(reference), { recursive: true, force: true });
      }
      if ((await stat(this.#input.directory).catch(() => undefined)) === undefined) return true;
      const needed = new Set([...this.#records.values()].flatMap(({ layers }) => layers.map(({ digest }) => digest)));
      await (await this.#openStore()).deleteUnused((digest) => needed.has(digest), this.#input.clock.nowMs());
      return [...this.#records.keys()].every((reference) => references.includes(reference));
    });
  }

  async #lastUsedOfEachName(references: readonly string[]): Promise<readonly string[]> {
    const uses = await Promise.all(
      references.map(async (reference) => {
        const stats = await stat(join(this.#directoryOf(reference), RECORD_FILE)).catch(() => undefined);
        return { reference, atMs: stats?.mtimeMs ?? 0 };
      }),
    );
    const oldestFirst = uses.toSorted((a, b) => a.atMs - b.atMs);
    return [...new Map(oldestFirst.map(({ reference }) => [reference.split(":")[0], reference])).values()];
  }

  /** One rename makes the folder appear, after all of it is on the disk. */
  async #unpack(record: FolderRecord, store: BlobStore): Promise<void> {
    const { unpackFolder } = await import("./unpack-folder.ts");
    const directory = this.#directoryOf(record.reference);
    const unfinished = `${directory}.new`;
    try {
      for (const path of [directory, unfinished]) await rm(path, { recursive: true, force: true });
      await mkdir(unfinished, { recursive: true, mode: 0o700 });
      await unpackFolder(join(unfinished, "files"), record.layers, store);
      await writeDurably(join(unfinished, RECORD_FILE), JSON.stringify(record));
      await rename(unfinished, directory);
      await syncDirectory(join(directory, ".."));
    } catch (error) {
      await rm(unfinished, { recursive: true, force: true });
      // The store has deleted a damaged layer, and the next offer asks for it again.
      if (!(error instanceof DavitError) || error.code !== "storage_failed")
        this.#failWaiter(record.reference, reasonOf(error));
      throw error;
    }
    this.#records.set(record.reference, record);
    this.#waiters.get(record.reference)?.resolve();
    await store.markPushFinished(record.layers);
  }

  #failWaiter(reference: string, reason: string): void {
    this.#waiters
      .get(reference)
      ?.reject(new DavitError("not_found", `cannot get ${shortReference(reference)}: ${reason}`));
  }

  /** Loaded on demand, so that the agent of a node without stored folders stays small. */
  #openStore(): Promise<BlobStore> {
    this.#store ??= import("#images/blob-store.ts").then(
      (module) => new module.BlobStore(join(this.#input.directory, "layers")),
    );
    return this.#store;
  }

  #directoryOf(reference: string): string {
    return join(this.#input.directory, "unpacked", this.#input.hash(reference));
  }
}
