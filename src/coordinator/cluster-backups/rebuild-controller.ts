// Brings the data and the stored images of a rebuilt cluster back from its backup. The planner starts a stack when all
// of its items are back. A failed item is tried again, so the user only has to remove the cause.

import { clusterBackupOf } from "#core/backups/cluster/entries.ts";
import { IMAGE_LABEL } from "#core/backups/cluster/repository.ts";
import { DavitError } from "#core/base/errors.ts";
import { chooseIndexNode, nodeObstacle } from "#core/commands/backups/cluster-run-plan.ts";
import { rebuildOf } from "#core/facts/cluster/rebuild.ts";
import { isWithin } from "#core/facts/volumes/host-folders.ts";
import type { ClusterBackup } from "#core/model/cluster/cluster-backup.ts";
import type { Rebuild, RebuildItem } from "#core/model/cluster/rebuild.ts";
import type { Node } from "#core/model/records.ts";
import { blobsOf } from "#core/model/services/image.ts";
import { volumeByName } from "#core/model/world.ts";
import { isSettledOtherwise, itemKey, recordItem, successorOf } from "#core/restore/rebuild/steps.ts";
import type { BlobStore } from "#images/blob-store.ts";
import { type ByteStream, inParts } from "#images/streams.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { JobControl, Retry } from "../controllers/work-queue.ts";
import { dockerLabelsOf } from "../volumes/activation.ts";
import { type ClusterKeys, clusterRepositoryNode, clusterTargetOf } from "../volumes/backup-targets.ts";
import { type NodeSlots, slotsFor } from "../volumes/node-slots.ts";
import type { ClusterBackupClient } from "./client.ts";

const CHECK_INTERVAL_MS = 1_000;
const RESTORES_PER_NODE = 3;
const UPLOADER = "rebuild";

export type RebuildInput = ClusterKeys & {
  readonly client: ClusterBackupClient;
  readonly slots: NodeSlots;
  readonly blobs: Pick<BlobStore, "receive" | "sizeOf" | "discardPartial">;
};

type ItemResult = Pick<RebuildItem, "state" | "reason">;

export class RebuildController extends Controller {
  readonly #input: RebuildInput;
  /** The folders that were left out of the backup, and were not on the new host either. */
  readonly #absentFolders = new Set<string>();

  constructor(context: ControllerContext, input: RebuildInput) {
    const { slots } = input;
    super(context, { name: "rebuild", wakeOn: ({ kind }) => kind === "cluster", retryMs: CHECK_INTERVAL_MS, slots });
    this.#input = input;
  }

  /** Returns how much of the running restores has arrived. */
  get arrivedBytes(): number {
    return this.jobs.doneBytes;
  }

  protected override reconcile(): NextRunMs {
    const { queue } = this.context;
    const [rebuild, backup] = [rebuildOf(queue.state), clusterBackupOf(queue.state)];
    const open = openItemsOf(rebuild);
    if (rebuild === undefined || backup === undefined || open.length === 0) return undefined;
    for (const item of open) {
      const key = itemKey(item);
      if (isSettledOtherwise(queue.state, item))
        this.jobs.run(`${key} ends`, async () => {
          await queue.commit(recordItem(item, { state: "restored" }));
        });
      else if (item.state === "left_out") this.#lookFor(rebuild, item);
      else this.#start(rebuild, backup, item);
    }
    return CHECK_INTERVAL_MS;
  }

  /** A folder that the backup lacks may be on a disk or a share that the new host has too. */
  #lookFor(rebuild: Rebuild, item: RebuildItem): void {
    const { queue, worldOf } = this.context;
    const [key, node] = [itemKey(item), successorOf(queue.state, rebuild, item.node)];
    if (item.kind !== "host_folder" || node === undefined || this.#absentFolders.has(key)) return;
    // Files that this rebuild brings back do not show that the rest of the folder is there.
    const hasRestoredPart = rebuild.items.some(
      (one) => one.snapshot !== undefined && isWithin(one.source, item.source),
    );
    if (hasRestoredPart || nodeObstacle(worldOf(queue.state), node) !== undefined) return;
    this.jobs.run(key, async () => {
      const facts = await this.#input.client.inspect(node, item.source);
      if (facts.kind === "missing" || ("isEmpty" in facts && facts.isEmpty)) this.#absentFolders.add(key);
      else await queue.commit(recordItem(item, { state: "restored" }));
      return undefined;
    });
  }

  #start(rebuild: Rebuild, backup: ClusterBackup, item: RebuildItem): void {
    const { queue, worldOf } = this.context;
    const world = worldOf(queue.state);
    const successor = successorOf(queue.state, rebuild, item.node);
    const place =
      item.kind === "image" || successor === undefined
        ? chooseIndexNode(world, backup.repository)
        : (nodeObstacle(world, successor) ?? { kind: "proceed", node: successor });
    const failure = item.kind !== "image" && successor === undefined ? "its new node was removed" : undefined;
    if (failure !== undefined || place.kind === "fail") {
      const reason = failure ?? (place.kind === "fail" ? place.reason : "");
      if (reason !== item.reason)
        this.jobs.run(`${itemKey(item)} waits`, async () => {
          await queue.commit(recordItem(item, { state: "pending", reason }));
        });
    } else if (place.kind === "proceed") this.#startRestore(backup, item, place.node);
  }

  #startRestore(backup: ClusterBackup, item: RebuildItem, node: Node): void {
    const { queue } = this.context;
    const key = itemKey(item);
    const restore = async ({ signal, onProgress }: JobControl): Promise<Retry | undefined> => {
      const result = await this.#restore(backup, item, node, {
        signal,
        onProgress: ({ doneBytes }) =>
          onProgress({ doneBytes: Math.min(doneBytes, item.bytes), totalBytes: item.bytes }),
      });
      signal.throwIfAborted();
      await queue.commit(recordItem(item, result));
      return result.reason === undefined ? undefined : { reason: result.reason };
    };
    // A repeated command has cleared the reason, and need not wait for the end of the backoff.
    const [firstKey, againKey] = [`${key} first`, `${key} again`];
    if (this.jobs.isRunning(firstKey) || this.jobs.isRunning(againKey)) return;
    this.jobs.run(item.reason === undefined ? firstKey : againKey, restore, {
      slots: [
        { key: `${node.id} rebuild`, max: RESTORES_PER_NODE, noun: "restores", nodeName: node.name },
        ...slotsFor(queue.state, "restores", undefined, [node, clusterRepositoryNode(queue.state, backup)]),
      ],
      isWanted: () => openItemsOf(rebuildOf(queue.state)).some((one) => itemKey(one) === key),
      onFailure: ({ reason }) => queue.commit(recordItem(item, { state: "pending", reason })),
    });
  }

  async #restore(
    backup: ClusterBackup,
    { kind, name, source, snapshot = "", isFile }: RebuildItem,
    node: Node,
    control: JobControl,
  ): Promise<ItemResult> {
    const { state } = this.context.queue;
    const { client } = this.#input;
    const label = kind === "image" ? IMAGE_LABEL : name;
    const target = { ...clusterTargetOf({ ...this.#input, state }, backup, node, label), ...control };
    const { run } = await client.open(target);
    if (kind === "image") {
      await this.#receiveImage(source, client.load(target, snapshot));
      return { state: "restored" };
    }
    const volume = volumeByName(state, source);
    const result = await run("restoreInPlace", {
      source,
      snapshot,
      isFile,
      labels: volume ? dockerLabelsOf(volume) : {},
    });
    return result === "restored"
      ? { state: result }
      : { state: result, reason: `${node.name} already has files there` };
  }

  /** The store checks the digest of each blob. */
  async #receiveImage(reference: string, stream: ByteStream): Promise<void> {
    const { blobs } = this.#input;
    const image = this.context.queue.state.image.values().find((one) => one.reference === reference);
    const wanted = image === undefined ? [] : blobsOf(image);
    for await (const [blob, bytes] of inParts(stream, wanted)) {
      if ((await blobs.sizeOf(blob.digest)) !== undefined) continue;
      // Two images with a layer in common may arrive at the same time.
      const uploader = `${UPLOADER}-${image?.digest.slice(-12)}`;
      await blobs.discardPartial(blob.digest, uploader);
      await blobs.receive(blob, 0, bytes, uploader);
      if ((await blobs.sizeOf(blob.digest)) === undefined)
        throw new DavitError("unavailable", "its backup is incomplete");
    }
  }
}

function openItemsOf(rebuild: Rebuild | undefined): readonly RebuildItem[] {
  return rebuild?.hasNodes === true ? rebuild.items.filter(({ state }) => state !== "restored") : [];
}
