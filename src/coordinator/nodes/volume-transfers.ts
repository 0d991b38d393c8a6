// Brings data of volumes to their nodes, step by step. Each step is found anew from the state, and may be cut off and run again. So a
// coordinator that starts in the middle continues.

import {
  endTransfer,
  holdTransfer,
  stageOf,
  transferArrived,
  transferFailed,
  type TransferStage,
} from "../../core/commands/volume-transfers.ts";
import { reasonOf } from "../../core/model/errors.ts";
import type { Node, Volume } from "../../core/model/records.ts";
import type { VolumeTransfer } from "../../core/model/volume-transfer.ts";
import type { State } from "../../core/model/world.ts";
import { DATA_GONE } from "../../ssh/volume-scripts.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";
import type { VolumeHosts } from "./volume-hosts.ts";

/** Passes while the services run: each copies what changed during the one before. A short one leaves little for the time in which they stop. */
const MAX_PASSES = 4;
const SHORT_PASS_MS = 5_000;

export type VolumeTransfersInput = {
  readonly hosts: Pick<VolumeHosts, "copy" | "place" | "discard" | "tidy">;
};

export class VolumeTransfers extends Controller {
  readonly #input: VolumeTransfersInput;

  constructor(context: ControllerContext, input: VolumeTransfersInput) {
    super(context, { name: "volume-transfers", wakeOn: "any change" });
    this.#input = input;
  }

  protected override reconcile(): NextRunMs {
    const { queue, worldOf } = this.context;
    for (const transfer of queue.state.volumeTransfer.values()) {
      const stage = stageOf(worldOf(queue.state), transfer);
      if (stage.kind !== "wait")
        this.jobs.run(transfer.id, () => this.#runStage(queue.state, transfer, stage), stage.kind);
    }
    return undefined;
  }

  async #runStage(state: State, transfer: VolumeTransfer, stage: TransferStage): Promise<Retry | undefined> {
    const { queue, log } = this.context;
    const { id } = transfer;
    try {
      await this.#take(state, transfer, stage);
      return undefined;
    } catch (error) {
      const reason = reasonOf(error);
      log.warn("data of a volume has not arrived yet", { transfer: id, reason });
      const isGone = transfer.from === undefined && reason.includes(DATA_GONE);
      await queue.commit(isGone ? endTransfer(id, reason) : transferFailed(id, reason));
      return isGone ? undefined : { reason };
    }
  }

  async #take(state: State, transfer: VolumeTransfer, stage: TransferStage): Promise<void> {
    const { queue, clock, worldOf } = this.context;
    const { hosts } = this.#input;
    const { id } = transfer;
    const [from, to] = [state.node.get(transfer.from ?? ""), state.node.get(transfer.to)];
    const volumes = transfer.volumeIds.flatMap((volumeId) => state.volume.get(volumeId) ?? []);
    if (stage.kind === "end" || to === undefined) {
      await queue.commit(endTransfer(id, stage.kind === "end" ? stage.why : "ended"));
    } else if (stage.kind === "release") {
      throw new Error(stage.why);
    } else if (stage.kind === "copy" && from !== undefined) {
      await this.#copyWhileRunning(id, from, to, volumes);
      await queue.commit(holdTransfer(id, worldOf, clock.nowMs()));
    } else {
      if (from !== undefined) for (const volume of volumes) await hosts.copy(from, to, volume, true);
      for (const volume of volumes)
        await hosts.place(to, volume, { transferId: id, replaces: hasData(state, volume, to) });
      await queue.commit(transferArrived(id));
    }
    if (this.context.queue.state.volumeTransfer.has(id)) return;
    // it has arrived, or was given up meanwhile
    for (const volume of volumes) {
      if (from !== undefined) await hosts.tidy(from, volume);
      if (to !== undefined) await hosts.discard(to, volume);
    }
  }

  async #copyWhileRunning(id: string, from: Node, to: Node, volumes: readonly Volume[]): Promise<void> {
    const { queue, clock } = this.context;
    const { hosts } = this.#input;
    for (let pass = 1; pass <= MAX_PASSES; pass++) {
      const startedMs = clock.bootMs();
      for (const volume of volumes) {
        if (!queue.state.volumeTransfer.has(id)) return;
        await hosts.copy(from, to, volume, false);
      }
      if (clock.bootMs() - startedMs < SHORT_PASS_MS) return;
    }
  }
}

/** What the node has under the volume's name is data of it. */
function hasData({ volumePin }: State, { id }: Volume, node: Node): boolean {
  const { nodeIds = [], madeOn = [], old = [] } = volumePin.get(id) ?? {};
  return [...nodeIds, ...madeOn, ...old].includes(node.id);
}
