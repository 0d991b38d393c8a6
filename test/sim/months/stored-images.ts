// Runs the real store, cleanup and delivery of pushed images, and the agents' real pruners. Layers are real files. An
// image reaches a node without its bytes.

import { createHash } from "node:crypto";
import { statSync } from "node:fs";
import { join } from "node:path";
import type { Controller, ControllerContext } from "#coordinator/controllers/controller.ts";
import { ImageCleanupController } from "#coordinator/images/image-cleanup-controller.ts";
import { ImageDeliveryController } from "#coordinator/images/image-delivery-controller.ts";
import { DavitError } from "#core/base/errors.ts";
import type { Node } from "#core/model/records.ts";
import { digestHex, type ImageBlob, type ImageContent } from "#core/model/services/image.ts";
import { BlobStore } from "#images/blob-store.ts";
import type { AgentCore } from "#workers/agent/control/agent-core.ts";
import type { AgentPorts } from "#workers/agent/control/agent-ports.ts";
import { ImagePruner } from "#workers/agent/images/image-pruner.ts";
import { NodeImages } from "#workers/agent/images/node-images.ts";
import type { Cluster } from "../world/cluster.ts";
import type { Host } from "../world/host.ts";

/** Simulated time must stand still while the store waits for the real disk. */
export class SimBlobStore extends BlobStore {
  readonly folder: string;
  cleanup: Promise<void> | undefined;

  constructor(folder: string) {
    super(folder);
    this.folder = folder;
  }

  override async sizeOf(digest: string): Promise<number | undefined> {
    return statSync(join(this.folder, digestHex(digest)), { throwIfNoEntry: false })?.size;
  }

  override deleteUnused(...args: Parameters<BlobStore["deleteUnused"]>): Promise<void> {
    this.cleanup = super.deleteUnused(...args).finally(() => (this.cleanup = undefined));
    return this.cleanup;
  }

  /** Stores the blobs of an image as a push does. */
  async push(version: string): Promise<ImageContent> {
    const [config, layer] = [await this.#put(`config ${version}`), await this.#put(`layer ${version}`)];
    await this.markPushFinished([config, layer]);
    return { config, layers: [layer], platform: "linux/amd64" };
  }

  async #put(text: string): Promise<ImageBlob> {
    const blob = { digest: `sha256:${createHash("sha256").update(text).digest("hex")}`, sizeBytes: text.length };
    await this.receive(blob, 0, streamOf(text));
    return blob;
  }
}

export class StoredImages {
  readonly #cluster: Cluster;
  readonly #blobs: BlobStore;
  readonly #agents = new Map<Host, NodeImages>();

  constructor(cluster: Cluster, blobs: BlobStore) {
    this.#cluster = cluster;
    this.#blobs = blobs;
    for (const host of cluster.nodes) {
      host.fetchImage = async (...args) => await this.#agents.get(host)?.fetch(...args);
      host.onAgentLoaded = (core, ports) => this.#addToAgent(host, core, ports);
    }
  }

  controllers(context: ControllerContext): readonly Controller[] {
    const delivery = new ImageDeliveryController(context, {
      blobs: this.#blobs,
      imageClient: {
        checkImage: async (node, request) => await this.#agentOf(node).checkImage(request),
        pruneImages: async (node, request) => await this.#agentOf(node).pruneImages(request),
        sendImage: async (node, { reference }) => {
          await this.#agentOf(node).load(reference, streamOf(reference));
          return reference.length;
        },
      },
    });
    return [delivery, new ImageCleanupController(context, this.#blobs)];
  }

  #addToAgent(host: Host, core: AgentCore, { engine, disk, clock, log }: AgentPorts): void {
    const images = new NodeImages({
      engine: {
        inspectImage: (reference) => engine.inspectImage(reference),
        listImages: () => engine.listImages(),
        removeImage: (reference) => engine.removeImage(reference),
        loadImage: async (archive) => {
          for await (const chunk of archive) host.engine.images.add(Buffer.from(chunk).toString());
        },
      },
      clock,
      log,
      isCoordinatorConnected: () => core.lease.isValid,
      assignedImages: () => [...core.assignments.tasks.values()].map(({ container }) => container.image),
      fetchFromPeers: () => Promise.reject(new Error("transfers between nodes are not simulated")),
    });
    this.#agents.set(host, images);
    const diskSpace = () => ({ free: 1e10, total: 2e10 });
    const resolveImage = async () => ({ reason: "registries are not simulated" });
    new ImagePruner({ engine, disk, clock, log, core, diskSpace, resolveImage }).start();
  }

  #agentOf({ name, address }: Node): NodeImages {
    const host = this.#cluster.hosts.get(address.host);
    const images = host?.core === undefined ? undefined : this.#agents.get(host);
    if (images === undefined) throw new DavitError("unavailable", `cannot reach the agent of ${name}`);
    return images;
  }
}

async function* streamOf(text: string): AsyncGenerator<Uint8Array> {
  yield Buffer.from(text);
}
