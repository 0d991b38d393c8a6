// Keeps copies (replicas) of volumes on other nodes, and promotes a replica to the primary copy when failover is
// allowed. Most data is copied while the services run. If the services write continuously, their containers are paused
// while the last changes are copied, so that the replica is a consistent snapshot. An interrupted sync leaves the
// previous replica intact, and the next attempt resumes the sync. `client` runs syncs on the nodes. `store` lists the
// nodes' volumes and activates copied data, which means that the data replaces the previous replica.

import { isNoSpaceError, reasonOf } from "#core/base/errors.ts";
import { shouldAutoPromote, autoPromote } from "#core/commands/volumes/promote-volume-replica.ts";
import { endFirstCopyAndKeepData } from "#core/commands/volumes/unfinished-moves.ts";
import {
  planVolumeReplicas,
  recordActivationFailure,
  recordReplicaStaged,
  recordReplicaFailure,
  recordReplicaSynced,
  nextReplicaAction,
  type ReplicaAction,
} from "#core/commands/volumes/volume-replicas.ts";
import { ownedStagingNames } from "#core/facts/volumes/staging-volumes.ts";
import { isAbandonedFirstCopy } from "#core/facts/volumes/volume-replicas.ts";
import type { Node, Volume } from "#core/model/records.ts";
import type { DataHistory } from "#core/model/volumes/data-history.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import type { VolumeReplica } from "#core/model/volumes/volume-replica.ts";
import type { State, World } from "#core/model/world.ts";
import { earlierReplicaTimeMs, lostReplicaVolumes } from "#core/volume-history/reconcile-inventories.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";
import { activateReplica, volumesWithDataToKeep, checkedSourceHistory } from "./activation.ts";
import type { VolumeReplicaClient } from "./clients/replica-calls.ts";
import type { VolumeStoreClient } from "./clients/volume-store-client.ts";

const CHECK_INTERVAL_MS = 2_000;
/**
 * Maximum number of sync passes while the services run. Each pass copies the changes made during the previous pass.
 * After a short pass, little is left to copy during the pause.
 */
const MAX_PASSES = 4;
const SHORT_PASS_MS = 2_000;

export type VolumeReplicaControllerInput = {
  readonly client: VolumeReplicaClient;
  readonly store: VolumeStoreClient;
};

export class VolumeReplicaController extends Controller {
  readonly #input: VolumeReplicaControllerInput;
  /** The source nodes of running syncs. A node is the source of only one sync at a time. */
  readonly #busySourceNodes = new Set<string>();
  /**
   * The replicas whose node may have a temporary staging volume to clean up. They are tracked here because a promotion
   * or a move can delete a replica's record in the middle of a sync.
   */
  readonly #knownReplicas = new Map<string, VolumeReplica>();

  constructor(context: ControllerContext, input: VolumeReplicaControllerInput) {
    super(context, { name: "volume-replicas", retryMs: CHECK_INTERVAL_MS });
    this.#input = input;
  }

  protected override reconcile(): NextRunMs {
    const { queue, worldOf, clock } = this.context;
    const world = worldOf(queue.state);
    if (planVolumeReplicas(world, clock.nowMs()).length > 0) this.jobs.run("records", () => this.#updateRecords());
    this.#discardObsoleteStaging(world);
    for (const replica of world.state.volumeReplica.values()) this.#startJob(world, replica);
    return CHECK_INTERVAL_MS;
  }

  #startJob(world: World, replica: VolumeReplica): void {
    const { queue, clock } = this.context;
    // This job has the same job key as the replica's sync, so it runs only after all writes to the staging volumes.
    if (isAbandonedFirstCopy(replica))
      return void this.jobs.run(replica.id, async () => {
        await queue.commit(endFirstCopyAndKeepData(replica.id, clock.nowMs()));
      });
    if (shouldAutoPromote(world, replica, clock.nowMs()))
      return void this.jobs.run(`promote ${replica.id}`, () => this.#autoPromote(replica));
    const action = nextReplicaAction(world, replica, clock.nowMs());
    const sourceNodeId = action.kind === "copy" ? action.from : undefined;
    if (action.kind === "wait" || (sourceNodeId !== undefined && this.#busySourceNodes.has(sourceNodeId))) return;
    this.jobs.run(replica.id, async () => {
      if (sourceNodeId !== undefined) this.#busySourceNodes.add(sourceNodeId);
      try {
        return await this.#runAction(world.state, replica, action);
      } finally {
        if (sourceNodeId !== undefined) this.#busySourceNodes.delete(sourceNodeId);
      }
    });
  }

  /** Creates and deletes replica records to match the volumes' settings. */
  async #updateRecords(): Promise<undefined> {
    const { queue, worldOf, clock } = this.context;
    await queue.commit((state) => ({ changes: planVolumeReplicas(worldOf(state), clock.nowMs()), result: undefined }));
  }

  /** Deletes the staged data of replicas that were removed or moved to another node. */
  #discardObsoleteStaging({ state, presence }: World): void {
    for (const replica of state.volumeReplica.values())
      this.#knownReplicas.set(`${replica.id} ${replica.nodeId}`, replica);
    for (const [key, { id, nodeId, volumeIds }] of this.#knownReplicas) {
      const node = state.node.get(nodeId);
      if (node === undefined) this.#knownReplicas.delete(key);
      if (node === undefined || presence.get(nodeId) !== "ready" || state.volumeReplica.get(id)?.nodeId === nodeId)
        continue;
      // Use the replica's ID as the job key, so that this job never runs together with a sync.
      this.jobs.run(id, async () => {
        for (const volumeId of volumeIds)
          if (!ownedStagingNames(this.context.queue.state, nodeId).includes(stagingName("copying", volumeId)))
            await this.#input.client.discard(node, volumeId);
        this.#knownReplicas.delete(key);
        return undefined;
      });
    }
  }

  /**
   * Runs the replica's next step. "copy" syncs the data into staging volumes, and then replaces the replica with them.
   * "activate" does only the replacement, because the data has already been synced.
   */
  async #runAction(state: State, replica: VolumeReplica, action: ReplicaAction): Promise<Retry | undefined> {
    const { queue, log, clock, worldOf } = this.context;
    const to = state.node.get(replica.nodeId);
    const volumes = replica.volumeIds.flatMap((id) => state.volume.get(id) ?? []);
    if (to === undefined || action.kind === "wait") return undefined;
    try {
      const from = action.kind === "copy" ? state.node.get(action.from) : undefined;
      if (from !== undefined) await this.#syncToStaging(replica, from, to, volumes);
      await this.#activate(replica, to, volumes);
      await queue.commit(recordReplicaSynced(replica, clock.nowMs()));
      return undefined;
    } catch (error) {
      const reason = reasonOf(error);
      log.warn("cannot sync the replica of a volume", { volume: volumes[0]?.name ?? replica.id, reason });
      const nowMs = clock.nowMs();
      if (queue.state.volumeReplica.get(replica.id)?.stagedAtMs !== undefined) {
        await queue.commit(recordActivationFailure(replica, { reason, nowMs, worldOf }));
        return { reason };
      }
      const isSourceDown = action.kind === "copy" && worldOf(queue.state).presence.get(action.from) !== "ready";
      await queue.commit(
        recordReplicaFailure(replica, { reason, isDiskFull: isNoSpaceError(error), isSourceDown, nowMs }),
      );
      if (queue.state.volumeReplica.get(replica.id)?.gaveUpAtMs === nowMs)
        for (const { id } of volumes) await this.#input.client.discard(to, id);
      return { reason };
    }
  }

  /** Syncs the current data into staging volumes, and commits a record that the sync is complete. */
  async #syncToStaging(replica: VolumeReplica, from: Node, to: Node, volumes: readonly Volume[]): Promise<void> {
    const { queue } = this.context;
    const historiesBefore = await this.#sourceHistories(from, volumes);
    const volumeNamesToPreserve = await volumesWithDataToKeep(this.#input.store, replica, to, historiesBefore);
    const atMs = await this.#sync(from, to, volumes, volumeNamesToPreserve);
    const histories = await this.#sourceHistories(from, volumes);
    if (histories.some(({ dataId }, index) => dataId !== historiesBefore[index]?.dataId))
      throw new Error("the source volume's data was replaced during the sync");
    // Once this is committed, the new data is the valid replica, even if the coordinator exits now.
    await queue.commit(recordReplicaStaged(replica, atMs, histories));
  }

  /** Returns each volume's data history, which identifies the data on the source node. */
  async #sourceHistories(from: Node, volumes: readonly Volume[]): Promise<readonly DataHistory[]> {
    const { state } = this.context.queue;
    return await Promise.all(volumes.map((volume) => checkedSourceHistory(this.#input.store, state, from, volume)));
  }

  /**
   * Replaces the replica's data with the staging volumes. Does nothing if the replica was promoted, moved or removed
   * during the sync.
   */
  async #activate({ id }: VolumeReplica, to: Node, volumes: readonly Volume[]): Promise<void> {
    const { state } = this.context.queue;
    const { nodeId, stagedAtMs: copiedAtMs, stagedHistories } = state.volumeReplica.get(id) ?? {};
    if (nodeId !== to.id || copiedAtMs === undefined) return;
    for (const volume of volumes) {
      const source = stagedHistories?.find((history) => history.volume === volume.name);
      // After a few such failures the staged data is given up, and the next sync starts anew.
      if (source === undefined) throw new Error(`the staged data of ${volume.name} has no history`);
      await activateReplica(this.#input.store, state, { volume, to }, { kind: "copy", source, copiedAtMs });
    }
  }

  /** Promotes the replica, after checking that its node still has the data that the record describes. */
  async #autoPromote(replica: VolumeReplica): Promise<Retry | undefined> {
    const { queue, clock, worldOf } = this.context;
    const node = queue.state.node.get(replica.nodeId);
    const inventory = node && (await this.#input.store.list(node));
    const [lostVolumeName] = lostReplicaVolumes(queue.state, replica, (name) => inventory?.has(name) === false);
    if (lostVolumeName !== undefined)
      return { reason: `${node?.name} no longer has the second copy of ${lostVolumeName}` };
    if (earlierReplicaTimeMs(queue.state, replica, inventory) !== undefined)
      return { reason: `the second copy on ${node?.name} is older than its record says` };
    await queue.commit(autoPromote(replica.id, worldOf, clock.nowMs()));
    return undefined;
  }

  /**
   * Syncs the volumes to the replica's node, and returns the time of the snapshot. The existing data of
   * `volumeNamesToPreserve` on that node must be kept, so the new copies must not share files with that data.
   */
  async #sync(
    from: Node,
    to: Node,
    volumes: readonly Volume[],
    volumeNamesToPreserve: readonly string[],
  ): Promise<number> {
    const { clock } = this.context;
    const { client } = this.#input;
    const sync = (volume: Volume, isPaused: boolean): Promise<boolean> =>
      client.sync(from, to, volume, isPaused, volumeNamesToPreserve.includes(volume.name));
    for (let pass = 1; pass <= MAX_PASSES; pass++) {
      const [startedMs, atMs] = [clock.bootMs(), clock.nowMs()];
      let hasChanged = false;
      for (const volume of volumes) hasChanged = (await sync(volume, false)) || hasChanged;
      if (!hasChanged) return atMs;
      if (pass > 1 && clock.bootMs() - startedMs < SHORT_PASS_MS) break;
    }
    const atMs = clock.nowMs();
    try {
      await client.pause(from, volumes);
      for (const volume of volumes) await sync(volume, true);
    } finally {
      await client.resume(from, volumes);
    }
    for (const volume of volumes) await client.verify(from, to, volume);
    return atMs;
  }
}
