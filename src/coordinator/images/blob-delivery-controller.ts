// Sends blobs to the nodes whose tasks wait for them: the layers of stored folders (large mounted folders, which the
// coordinator stores as images), and large configs, such as the bundled code of a serverless function. Blobs use the
// SSH connection for bulk data, which runs at the network's full speed. A node also fetches its configs over its slower
// control stream (24 KiB for each round trip), and uses the copy that arrives first. An edge node gets only the blob.

import { volumesOf } from "#core/assignments/assignments.ts";
import { reasonOf } from "#core/base/errors.ts";
import { leaseMsOf } from "#core/facts/nodes/sites.ts";
import { usedConfigIds } from "#core/facts/services/used-configs.ts";
import { scaledTimeoutMs } from "#core/model/nodes/lease.ts";
import type { Node } from "#core/model/records.ts";
import { digestHex, type ImageBlob } from "#core/model/services/image.ts";
import { storedFoldersOf } from "#core/model/volumes/stored-folder.ts";
import { type State, versionKey } from "#core/model/world.ts";
import type { BlobStore } from "#images/blob-store.ts";
import { hasAllBlobs } from "#images/config.ts";
import { type ByteStream, forEachConcurrently } from "#images/streams.ts";
import type { AgentClient } from "../agent-client/client.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";
import { blobsAtOnce, sendBlob } from "./send-blob.ts";

const IDLE_INTERVAL_MS = 60_000;
/**
 * While a task waits, the coordinator offers the blobs to the node at this interval, and the node answers with those
 * that it lacks. The offer is repeated because the agent may have restarted.
 */
const OFFER_INTERVAL_MS = 2_000;
/** A config up to this Base64 length is not sent as a blob, because the control stream delivers it about as fast. */
const SMALL_CONFIG_CHARS = 48 * 1024;

/** What one task needs: a stored folder's reference, or else the IDs of its large configs. */
type BlobRequirement = { readonly node: Node; readonly folder?: string; readonly configIds: readonly string[] };

export class BlobDeliveryController extends Controller {
  readonly #blobs: BlobStore;
  readonly #agents: Pick<AgentClient, "requestJson">;

  constructor(context: ControllerContext, blobs: BlobStore, agents: Pick<AgentClient, "requestJson">) {
    super(context, { name: "blob-delivery", wakeOn: ({ kind }) => kind === "taskStatus", retryMs: OFFER_INTERVAL_MS });
    this.#blobs = blobs;
    this.#agents = agents;
  }

  protected override reconcile(): NextRunMs {
    const world = this.context.worldOf(this.context.queue.state);
    const requirements = findRequirements(world.state);
    for (const requirement of requirements) {
      const { node, folder, configIds } = requirement;
      if (world.presence.get(node.id) === "ready")
        this.jobs.run(`${node.id} ${folder ?? configIds.map((id) => id.slice(0, 12)).join(" ")}`, () =>
          this.#deliver(requirement),
        );
    }
    return requirements.length > 0 ? OFFER_INTERVAL_MS : IDLE_INTERVAL_MS;
  }

  async #deliver(requirement: BlobRequirement): Promise<Retry | undefined> {
    const { clock, log } = this.context;
    const { node, folder } = requirement;
    try {
      const blobs = await this.#blobsOf(requirement);
      const offer = { json: { ...(folder && { folder }), ...(blobs && { blobs }) } };
      const { missing } = await this.#agents.requestJson(node, "offerBlobs", offer);
      const parts = missing.flatMap(({ digest, offset }) => {
        const blob = blobs?.find((candidate) => candidate.digest === digest);
        return blob === undefined ? [] : [{ blob, offset }];
      });
      await forEachConcurrently(parts, blobsAtOnce(node), ({ blob, offset }) => this.#send(requirement, blob, offset));
      if (parts.length > 0) {
        const bytes = parts.reduce((sum, { blob, offset }) => sum + blob.sizeBytes - offset, 0);
        log.info("files sent", { node: node.name, folder, blobs: parts.length, bytes });
        if (folder !== undefined) await this.#agents.requestJson(node, "offerBlobs", offer);
      }
      await clock.sleep(scaledTimeoutMs(OFFER_INTERVAL_MS, leaseMsOf(node)));
      return undefined;
    } catch (error) {
      log.warn("cannot send files", { node: node.name, folder, reason: reasonOf(error) });
      return { reason: reasonOf(error) };
    }
  }

  /** Returns undefined for a folder that the coordinator lacks. */
  async #blobsOf({ folder, configIds }: BlobRequirement): Promise<readonly ImageBlob[] | undefined> {
    if (folder === undefined)
      return configIds.map((id) => ({
        digest: `sha256:${id}`,
        sizeBytes: Buffer.byteLength(this.#configData(id), "base64"),
      }));
    const image = [...this.context.queue.state.image.values()].find(({ reference }) => reference === folder);
    return image !== undefined && (await hasAllBlobs(this.#blobs, image)) ? image.layers : undefined;
  }

  async #send({ node, folder }: BlobRequirement, blob: ImageBlob, offset: number): Promise<void> {
    // A damaged layer is deleted, so that the next deployment uploads it again.
    if (folder !== undefined) await this.#blobs.verify(blob);
    const read = (start: number, end: number): ByteStream =>
      folder === undefined ? this.#readConfig(blob) : this.#blobs.readPart(blob, start, end);
    const isNeeded = (): boolean =>
      findRequirements(this.context.queue.state).some((other) => other.node.id === node.id && other.folder === folder);
    await sendBlob(this.#agents, node, { blob, offset, owner: { ...(folder && { folder }) }, read, isNeeded });
  }

  /** A config is always sent whole. It is smaller than a piece. */
  async *#readConfig({ digest }: ImageBlob): ByteStream {
    yield Buffer.from(this.#configData(digestHex(digest)), "base64");
  }

  #configData(id: string): string {
    return this.context.queue.state.configFile.get(id)?.data ?? "";
  }
}

/** Whether a config is on its way to the node as a blob. */
export function isSentAsBlob(state: State, nodeId: string, configId: string): boolean {
  return findRequirements(state).some(({ node, configIds }) => node.id === nodeId && configIds.includes(configId));
}

function findRequirements(state: State): readonly BlobRequirement[] {
  const requirements: BlobRequirement[] = [];
  for (const task of state.task.values()) {
    const { id, nodeId, serviceId, specVersion } = task;
    if (nodeId === undefined || state.taskStatus.get(id)?.state !== "preparing") continue;
    const node = state.node.get(nodeId);
    const template = state.serviceVersion.get(versionKey(serviceId, specVersion))?.spec.template;
    if (node === undefined || template === undefined) continue;
    const volumeFolders = volumesOf(state, task, nodeId, template).flatMap(({ image }) => image ?? []);
    for (const folder of [...storedFoldersOf(template.container), ...volumeFolders])
      requirements.push({ node, folder, configIds: [] });
    const configIds = [...usedConfigIds([template])].filter(
      (config) => (state.configFile.get(config)?.data.length ?? 0) > SMALL_CONFIG_CHARS,
    );
    if (configIds.length > 0) requirements.push({ node, configIds });
  }
  return requirements;
}
