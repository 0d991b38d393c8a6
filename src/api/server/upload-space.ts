// Makes room for an upload that the coordinator or its standby would refuse. First the node on that host drops what it
// can fetch again. Only if that is not enough, old stored images go. A token displaces only images that it may remove.

import { isAllowed } from "#auth/roles.ts";
import { reasonOf } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { dropImagesForSpace } from "#core/commands/images/image-space.ts";
import type { ImageBlob } from "#core/model/services/image.ts";
import { deleteUnusedLayers } from "#images/unused-layers.ts";
import type { Log } from "#ports/log.ts";
import type { Backend } from "../backend/backend.ts";
import type { Actor } from "./context.ts";

/** Limits the messages that wait for the end of their push, which may never come. The events have them all. */
const MAX_NOTES = 200;

export class UploadSpace {
  readonly #backend: Backend;
  readonly #log: Log;
  /** Two uploads must not each remove images for the same lack of space. */
  readonly #queue = new SerialQueue();
  #notes: readonly { readonly actorId: string; readonly message: string }[] = [];

  constructor(backend: Backend, log: Log) {
    this.#backend = backend;
    this.#log = log;
  }

  makeRoom(actor: Actor, remainingBytes: number): Promise<void> {
    const backend = this.#backend;
    return this.#queue.run(async () => {
      await this.#deleteUnusedLayers();
      await this.#freeSpace(actor, backend.ownNodeId(), () => backend.blobs.shortfallFor(remainingBytes));
    });
  }

  /** A standby without room does not fail the push, but protects the cluster no longer. */
  async copyToStandby(actor: Actor, blobs: readonly ImageBlob[]): Promise<void> {
    const { standby } = this.#backend;
    const lack = await standby.copyLayers(blobs);
    if (lack === undefined) return;
    const retry = async (): Promise<number> => (await standby.copyLayers(blobs))?.shortfallBytes ?? 0;
    await this.#queue.run(() => this.#freeSpace(actor, lack.nodeId, retry));
  }

  /** Returns what was removed for the actor's uploads since the last call. */
  takeNotes({ id }: Actor): readonly string[] {
    const own = this.#notes.filter(({ actorId }) => actorId === id);
    this.#notes = this.#notes.filter(({ actorId }) => actorId !== id);
    return own.map(({ message }) => message);
  }

  async #freeSpace(actor: Actor, nodeId: string | undefined, measureShortfall: () => Promise<number>): Promise<void> {
    const node = this.#backend.world().state.node.get(nodeId ?? "");
    if (node !== undefined)
      await this.#backend.evictImages(node.id).catch((error: unknown) => {
        this.#log.warn("a node cannot make room for a push", { node: node.name, reason: reasonOf(error) });
      });
    let shortfallBytes = await measureShortfall();
    while (shortfallBytes > 0 && (await this.#dropImages(actor, shortfallBytes))) {
      const before = shortfallBytes;
      shortfallBytes = await measureShortfall();
      // A file system with snapshots, for example, gains nothing from a removal.
      if (shortfallBytes >= before) return;
    }
  }

  /** Returns false if no removal would make enough room. */
  async #dropImages(actor: Actor, shortfallBytes: number): Promise<boolean> {
    const backend = this.#backend;
    const unclaimed = new Set(await Array.fromAsync(backend.blobs.unclaimedFiles(backend.nowMs())));
    const { result } = await backend.mutate(
      dropImagesForSpace({
        shortfallBytes,
        isDeletable: (digest) => unclaimed.has(digest),
        mayRemove: ({ stack }) => isAllowed(actor.scopes, "api:deploy", stack),
      }),
    );
    this.#notes = [...this.#notes, ...result.map((message) => ({ actorId: actor.id, message }))].slice(-MAX_NOTES);
    await this.#deleteUnusedLayers();
    return result.length > 0;
  }

  #deleteUnusedLayers(): Promise<void> {
    const backend = this.#backend;
    return deleteUnusedLayers(backend.blobs, () => backend.world().state, backend.nowMs());
  }
}
