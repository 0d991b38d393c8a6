// Keeps replicas of volumes on other nodes, and promotes a replica when failover is allowed. Most data is copied while
// the services run. If they write continuously, their containers are paused for the last changes, so that the replica
// is a consistent snapshot. An interrupted sync leaves the previous replica intact, and the next attempt resumes it.

import { isToPromote, promoteByItself } from "../../core/commands/promote-copy.ts";
import {
  alignCopies,
  copyArrived,
  copyFailed,
  copyPlaced,
  copyStage,
  type CopyStage,
} from "../../core/commands/volume-copies.ts";
import { reasonOf } from "../../core/model/errors.ts";
import type { Node, Volume } from "../../core/model/records.ts";
import type { VolumeCopy } from "../../core/model/volume-copy.ts";
import type { State, World } from "../../core/model/world.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";
import type { CopyHosts } from "./copy-hosts.ts";

const LOOK_MS = 2_000;
/**
 * Sync passes while the services run. Each pass copies what changed during the previous one, so a short pass leaves
 * little to copy during the pause.
 */
const MAX_PASSES = 4;
const SHORT_PASS_MS = 2_000;

export type VolumeCopiesInput = {
  readonly hosts: CopyHosts;
};

export class VolumeCopies extends Controller {
  readonly #input: VolumeCopiesInput;
  /** The source nodes of running syncs. Each node serves one sync at a time. */
  readonly #busy = new Set<string>();

  constructor(context: ControllerContext, input: VolumeCopiesInput) {
    super(context, { name: "volume-replicas", retryMs: LOOK_MS });
    this.#input = input;
  }

  protected override reconcile(): NextRunMs {
    const { queue, worldOf, clock } = this.context;
    const world = worldOf(queue.state);
    if (alignCopies(world, clock.nowMs()).length > 0) this.jobs.run("records", () => this.#syncRecords());
    for (const copy of world.state.volumeCopy.values()) this.#startJob(world, copy);
    return LOOK_MS;
  }

  #startJob(world: World, copy: VolumeCopy): void {
    const { queue, clock, worldOf } = this.context;
    if (isToPromote(world, copy, clock.nowMs()))
      return this.jobs.run(`promote ${copy.id}`, async () => {
        await queue.commit(promoteByItself(copy.id, worldOf, clock.nowMs()));
        return undefined;
      });
    const stage = copyStage(world, copy, clock.nowMs());
    const reads = stage.kind === "copy" ? stage.from : undefined;
    if (stage.kind === "wait" || (reads !== undefined && this.#busy.has(reads))) return;
    this.jobs.run(copy.id, async () => {
      if (reads !== undefined) this.#busy.add(reads);
      try {
        return await this.#runStage(world.state, copy, stage);
      } finally {
        if (reads !== undefined) this.#busy.delete(reads);
      }
    });
  }

  /** Creates and deletes replica records to match the volumes' settings. */
  async #syncRecords(): Promise<undefined> {
    const { queue, worldOf, clock } = this.context;
    const { hosts } = this.#input;
    const before = queue.state;
    const known = [...before.volumeCopy.values()];
    await queue.commit((now) => ({ changes: alignCopies(worldOf(now), clock.nowMs()), result: undefined }));
    for (const { id: copyId, nodeId, volumeIds } of known) {
      const to = before.node.get(nodeId);
      const isOver = queue.state.volumeCopy.get(copyId)?.nodeId !== nodeId;
      if (isOver && to !== undefined) for (const id of volumeIds) await hosts.discard(to, id);
    }
  }

  async #runStage(state: State, copy: VolumeCopy, stage: CopyStage): Promise<Retry | undefined> {
    const { queue, log, clock } = this.context;
    const to = state.node.get(copy.nodeId);
    const volumes = copy.volumeIds.flatMap((id) => state.volume.get(id) ?? []);
    if (to === undefined || stage.kind === "wait") return undefined;
    try {
      const from = stage.kind === "copy" ? state.node.get(stage.from) : undefined;
      const atMs = stage.kind === "place" ? stage.atMs : from && (await this.#copy(from, to, volumes));
      if (atMs === undefined) return undefined;
      // Once this is committed, the new data is the valid replica, even if the coordinator exits now.
      await queue.commit(copyArrived(copy, atMs));
      for (const volume of volumes) {
        const replaces = state.volumePin.get(volume.id)?.old?.includes(to.id) === true;
        await this.#input.hosts.place(to, volume, { transferId: `${copy.id}/${atMs}`, replaces });
      }
      await queue.commit(copyPlaced(copy, clock.nowMs()));
      return undefined;
    } catch (error) {
      const reason = reasonOf(error);
      log.warn("the second copy of a volume is not renewed", { volume: volumes[0]?.name ?? copy.id, reason });
      await queue.commit(copyFailed(copy, reason));
      return { reason };
    }
  }

  /** Syncs the volumes to the replica's node, and returns the time of the snapshot. */
  async #copy(from: Node, to: Node, volumes: readonly Volume[]): Promise<number> {
    const { clock } = this.context;
    const { hosts } = this.#input;
    for (let pass = 1; pass <= MAX_PASSES; pass++) {
      const [startedMs, atMs] = [clock.bootMs(), clock.nowMs()];
      let hasChanged = false;
      for (const volume of volumes) hasChanged = (await hosts.follow(from, to, volume, false)) || hasChanged;
      if (!hasChanged) return atMs;
      if (pass > 1 && clock.bootMs() - startedMs < SHORT_PASS_MS) break;
    }
    const atMs = clock.nowMs();
    try {
      await hosts.pause(from, volumes);
      for (const volume of volumes) await hosts.follow(from, to, volume, true);
    } finally {
      await hosts.resume(from, volumes);
    }
    for (const volume of volumes) await hosts.verify(from, to, volume);
    return atMs;
  }
}
