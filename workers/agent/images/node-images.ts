// Manages the cluster's stored images on this node, which exist only in the engine. A task that needs one waits until
// the coordinator has sent it. If the coordinator is disconnected or lacks the image, the node fetches it from other
// nodes.

import { reasonOf } from "../../../src/core/model/errors.ts";
import { isClusterImage, shortReference } from "../../../src/core/model/image.ts";
import type { ImageOffer, KeptAnswer, KeptImages, OfferAnswer } from "../../../src/core/protocol/image-calls.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import { type ContainerEngine, EngineError, type ImageArchives } from "../../../src/ports/container-engine.ts";
import type { Log } from "../../../src/ports/log.ts";

const LOOK_EVERY_MS = 3_000;
/** A connected coordinator starts sending within one or two seconds. */
export const ASK_PEERS_AFTER_MS = 15_000;
/** Longer than a restart of the coordinator, so that a restart does not make an update fail. */
export const GIVE_UP_AFTER_MS = 120_000;
const MAX_FAILED_LOADS = 3;

type Archive = AsyncIterable<Uint8Array>;

export type NodeImagesInput = {
  readonly engine: Pick<ContainerEngine, "inspectImage" | "listImages" | "removeImage"> &
    Pick<ImageArchives, "loadImage">;
  readonly clock: Clock;
  readonly log: Log;
  readonly isInContact: () => boolean;
  /** Returns the images of this node's tasks. */
  readonly assigned: () => readonly string[];
  /** Passes the archive from the first peer that has the image to `load`. Rejects with the errors of all peers. */
  readonly fromPeers: (reference: string, load: (archive: Archive) => Promise<void>) => Promise<void>;
  /** Called after an image was loaded, which the node can now offer to its peers. */
  readonly onLoaded: () => void;
};

/** The state of an image that a task is waiting for. */
type Wait = { wake: () => void; isLacking: boolean; readonly failures: string[] };

export class NodeImages {
  readonly #input: NodeImagesInput;
  readonly #waits = new Map<string, Wait>();
  readonly #loads = new Map<string, Promise<void>>();

  constructor(input: NodeImagesInput) {
    this.#input = input;
  }

  /** Resolves when the engine has the image. Calls for the same image must not overlap. */
  async fetch(reference: string): Promise<void> {
    const { engine, clock } = this.#input;
    const wait: Wait = { wake: () => undefined, isLacking: false, failures: [] };
    this.#waits.set(reference, wait);
    try {
      for (let sinceMs = clock.bootMs(); ;) {
        const woken = new Promise<void>((resolve) => (wait.wake = resolve));
        if (this.#loads.has(reference)) {
          await woken;
          sinceMs = clock.bootMs();
          continue;
        }
        if ((await engine.inspectImage(reference)) !== undefined) return;
        if (await this.#triesPeers(reference, wait, clock.bootMs() - sinceMs)) return;
        const timer = clock.after(LOOK_EVERY_MS, wait.wake);
        await woken;
        timer.cancel();
      }
    } finally {
      this.#waits.delete(reference);
    }
  }

  async offer({ reference, layers }: ImageOffer): Promise<OfferAnswer> {
    const { engine } = this.#input;
    const wait = this.#waits.get(reference);
    if (wait !== undefined && layers === undefined) {
      wait.isLacking = true;
      wait.wake();
    }
    const hasImage = this.#loads.has(reference) || (await engine.inspectImage(reference)) !== undefined;
    // after a failed load, request all layers: the engine may lack some that it seemed to have
    if (hasImage || layers === undefined || (wait?.failures.length ?? 0) > 0) return { hasImage, knownLayers: 0 };
    let knownLayers = 0;
    for (const other of await this.list()) {
      const known = (await engine.inspectImage(other))?.layers ?? [];
      const differing = layers.findIndex((layer, at) => layer !== known[at]);
      knownLayers = Math.max(knownLayers, differing === -1 ? layers.length : differing);
    }
    return { hasImage, knownLayers };
  }

  /** Loads an archive into the engine. If the image is already being loaded, returns that load's promise. */
  load(reference: string, archive: Archive): Promise<void> {
    const loading =
      this.#loads.get(reference) ??
      this.#load(reference, archive).finally(() => {
        this.#loads.delete(reference);
        this.#waits.get(reference)?.wake();
      });
    this.#loads.set(reference, loading);
    return loading;
  }

  async keep({ references }: KeptImages): Promise<KeptAnswer> {
    const { engine, log, assigned } = this.#input;
    const kept = new Set(references);
    // remove nothing during a load: the new image may depend on the layers of one that is to be removed
    if (this.#loads.size > 0) return { isDone: false };
    let isDone = true;
    for (const image of (await this.list()).filter((reference) => !kept.has(reference))) {
      const isRemoved =
        !assigned().includes(image) &&
        (await engine.removeImage(image).then(
          () => true,
          () => false,
        ));
      if (isRemoved) log.info("image removed: no kept version needs it", { image });
      else isDone = false;
    }
    return { isDone };
  }

  /** Returns the references of the stored images that the engine has. */
  async list(): Promise<readonly string[]> {
    return (await this.#input.engine.listImages()).flatMap(({ tags }) => tags).filter(isClusterImage);
  }

  async #load(reference: string, archive: Archive): Promise<void> {
    const { engine, onLoaded } = this.#input;
    try {
      await engine.loadImage(archive);
      onLoaded();
    } catch (error) {
      this.#waits.get(reference)?.failures.push(reasonOf(error));
      // remove the broken image: containerd's store tags an image before it has unpacked it
      await engine.removeImage(reference).catch(() => undefined);
      throw error;
    }
  }

  /** Fetches the image from peers if that is due. Returns true on success, and false to keep waiting. */
  async #triesPeers(reference: string, { isLacking, failures }: Wait, waitedMs: number): Promise<boolean> {
    const { isInContact, fromPeers } = this.#input;
    const image = shortReference(reference);
    if (failures.length >= MAX_FAILED_LOADS) throw new EngineError("failed", `image ${image}: ${failures.at(-1)}`);
    if (!isLacking && isInContact() && waitedMs < ASK_PEERS_AFTER_MS) return false;
    try {
      await fromPeers(reference, (archive) => this.load(reference, archive));
      return true;
    } catch (error) {
      if (!isLacking && waitedMs < GIVE_UP_AFTER_MS) return false;
      const why = isLacking
        ? "the coordinator does not have it; send it again with davit deploy --build or davit image push"
        : "the coordinator has not sent it; check that it runs, and its log";
      throw new EngineError("failed", `image ${image}: ${why}. Other nodes: ${reasonOf(error)}`);
    }
  }
}
