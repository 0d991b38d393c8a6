// Transfers volume data to a target node in stages. The `copy` stage copies the data while the services are still
// running. The `activate` stage puts the new data in place after they have stopped. If the transfer cannot continue,
// the `unlock` stage lets the services restart on the old node, and the `cancel` stage ends the transfer. Each stage is
// derived from the cluster state and can safely be repeated, so a transfer continues after a coordinator restart. The
// controller copies data with its `client` input, and activates the data with its `store` input. An import or a restore
// is a transfer without a source node (`from`).

import { imagesForMove } from "#core/assignments/move-images.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { VolumeId } from "#core/base/ids.ts";
import {
  cancelTransfer,
  beginCutover,
  nextTransferAction,
  completeTransfer,
  endMoveAndKeepData,
  giveUpReason,
  recordTransferFailure,
  type TransferAction,
} from "#core/commands/volumes/transfer-stages.ts";
import { forgetUnfinishedMove } from "#core/commands/volumes/unfinished-moves.ts";
import { holdersOf, isDataMissing, pinOf } from "#core/facts/volumes/copies.ts";
import { ownedStagingNames, unfinishedMovesOf } from "#core/facts/volumes/staging-volumes.ts";
import { transferOf } from "#core/facts/volumes/volume-transfers.ts";
import type { Node, Volume } from "#core/model/records.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import type { BackupProgress } from "#core/model/volumes/volume-backup.ts";
import type { UnfinishedMove, VolumeTransfer } from "#core/model/volumes/volume-transfer.ts";
import type { State } from "#core/model/world.ts";
import { dataLeftBy, leftDataError } from "#core/volumes/left-data.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { FailedAttempt, JobControl, Retry, RetryPolicy, Slot } from "../controllers/work-queue.ts";
import { activateTransfer, type ActivationClient, keepUnfinishedMove } from "./activation.ts";
import type { VolumeClient } from "./clients/volume-client.ts";
import { findMissingVolumes, type VolumeStoreClient } from "./clients/volume-store-client.ts";
import { type NodeSlots, slotsFor } from "./node-slots.ts";

/**
 * Maximum number of copy passes while the services run. Each pass copies the changes made during the previous pass.
 * After a short or an empty pass, little is left to copy while the services are stopped.
 */
const MAX_PASSES = 4;
const SHORT_PASS_MS = 5_000;
/** The transfer's record counts the attempts. Only a recorded failure unlocks the volumes, so a cancellation is one. */
const MOVE_POLICY = { permanentErrors: ["no_space", "no_space_for_both"], failsIfCancelled: true } as const;
/** A move can copy its data again, but an import cannot. */
const IMPORT_POLICY: RetryPolicy = {
  ...MOVE_POLICY,
  permanentErrors: [...MOVE_POLICY.permanentErrors, "staged_data_missing"],
};

export type VolumeTransferControllerInput = {
  readonly slots: NodeSlots;
  readonly client: Pick<VolumeClient, "checkMove" | "copy" | "recordedSnapshots" | "discardStaging" | "cleanUpSource">;
  readonly store: ActivationClient & Pick<VolumeStoreClient, "list" | "prepareImage">;
};

export class VolumeTransferController extends Controller {
  readonly #input: VolumeTransferControllerInput;
  /**
   * Transfers whose temporary data has not been deleted yet. Their volume records are kept here too, because a volume
   * may be removed from the state before the cleanup.
   */
  readonly #transfersToCleanUp = new Map<
    string,
    { readonly transfer: VolumeTransfer; readonly volumes: readonly Volume[] }
  >();

  constructor(context: ControllerContext, input: VolumeTransferControllerInput) {
    super(context, { name: "volume-transfers", wakeOn: "any change", slots: input.slots });
    this.#input = input;
  }

  protected override reconcile(): NextRunMs {
    const { queue, worldOf } = this.context;
    const { state } = queue;
    for (const [id, { transfer, volumes }] of this.#transfersToCleanUp) {
      if (state.volumeTransfer.has(id) || this.jobs.isRunning(id)) continue;
      if (!state.node.has(transfer.to) || worldOf(state).presence.get(transfer.to) === "ready")
        this.jobs.run(`clean up ${id}`, () => this.#cleanUp(transfer, volumes));
    }
    for (const move of unfinishedMovesOf(state))
      if (!state.node.has(move.to) || worldOf(state).presence.get(move.to) === "ready")
        this.jobs.run(`keep ${move.id}`, () => this.#keepData(move));
    for (const transfer of state.volumeTransfer.values()) {
      const { id } = transfer;
      if (!this.#transfersToCleanUp.has(id))
        this.#transfersToCleanUp.set(id, { transfer, volumes: volumesOf(state, transfer) });
      const stage = nextTransferAction(worldOf(state), transfer);
      // Only the stages `cancel` and `unlock` have a reason.
      if ("reason" in stage) this.jobs.cancel(id, stage.reason);
      if (stage.kind !== "wait" && !this.#overlapsEndedTransfer(transfer)) this.#startStage(transfer, stage);
    }
    return undefined;
  }

  /** Returns how much the current pass of the volume's move has sent, if its node has said so. */
  progressOf(id: VolumeId): BackupProgress | undefined {
    const transfer = transferOf(this.context.queue.state, id);
    return transfer && this.jobs.progressOf(transfer.id);
  }

  /** Only the first stage waits for a slot, because the services are stopped during the later ones. */
  #startStage(transfer: VolumeTransfer, stage: TransferAction): void {
    const { queue } = this.context;
    this.jobs.run(transfer.id, (control) => this.#execute(transfer, stage, control), {
      step: stage.kind,
      slots: slotsOfMove(queue.state, transfer),
      isUrgent: stage.kind !== "copy",
      isWanted: () => queue.state.volumeTransfer.has(transfer.id),
      policy: transfer.from === undefined ? IMPORT_POLICY : MOVE_POLICY,
      onFailure: (attempt) => this.#recordFailure(transfer, attempt),
    });
  }

  /** Rejects with `conflict` if something on the nodes would make the last step of this move fail. */
  async checkMove(transfer: VolumeTransfer): Promise<void> {
    const { state } = this.context.queue;
    const [from, to] = [state.node.get(transfer.from ?? ""), state.node.get(transfer.to)];
    if (from === undefined || to === undefined) return;
    const refusal = await this.#refusalForLeftData(transfer, from);
    if (refusal !== undefined) throw refusal;
    await this.#input.client.checkMove(from, to, volumesOf(state, transfer), (volume) => hasData(state, volume, to));
  }

  /** Many images declare a VOLUME that stays empty. That is no data. */
  async #refusalForLeftData(transfer: VolumeTransfer, from: Node): Promise<DavitError | undefined> {
    const { state } = this.context.queue;
    const left = dataLeftBy(state, transfer);
    const names = left.flatMap(({ kind, source }) => (kind === "imageVolume" ? source : []));
    const emptyNames = names.length === 0 ? [] : await findMissingVolumes(this.#input.store, from, names, "or empty");
    const data = left.find(({ source }) => !emptyNames.includes(source));
    return data && leftDataError(state, transfer, data);
  }

  /** True while a job of a finished transfer still uses the temporary data of one of these volumes. */
  #overlapsEndedTransfer({ id, volumeIds }: VolumeTransfer): boolean {
    return [...this.#transfersToCleanUp].some(
      ([otherId, { transfer }]) =>
        otherId !== id &&
        transfer.volumeIds.some((volumeId) => volumeIds.includes(volumeId)) &&
        (this.jobs.isRunning(otherId) || this.jobs.isRunning(`clean up ${otherId}`)),
    );
  }

  async #recordFailure(transfer: VolumeTransfer, { reason, isPermanent }: FailedAttempt): Promise<void> {
    const { queue, log } = this.context;
    log.warn("a volume transfer failed", { transfer: transfer.id, reason });
    const endReason = isPermanent ? reason : giveUpReason(transfer, reason);
    if (endReason === undefined) await queue.commit(recordTransferFailure(transfer.id, reason));
    else await this.#end(transfer, endReason);
  }

  async #execute(transfer: VolumeTransfer, stage: TransferAction, control: JobControl): Promise<undefined> {
    const { signal } = control;
    const { queue, clock, worldOf } = this.context;
    const { client } = this.#input;
    const { state } = queue;
    const { id } = transfer;
    const [from, to] = [state.node.get(transfer.from ?? ""), state.node.get(transfer.to)];
    const volumes = volumesOf(state, transfer);
    if (stage.kind === "cancel" || to === undefined) {
      await this.#end(transfer, stage.kind === "cancel" ? stage.reason : "ended");
    } else if (stage.kind === "unlock") {
      // This error is recorded as a failed attempt. That unlocks the volumes, so the services restart.
      throw new Error(stage.reason);
    } else if (stage.kind === "copy") {
      await this.#prepareImages(transfer, to, signal);
      // An import has its data already, and has only waited for a job.
      if (from !== undefined) await this.#copyWhileRunning(id, from, to, volumes, control);
      // Copying may take hours. Meanwhile a service may get another image, or something else may hinder the move.
      await this.#prepareImages(transfer, to, signal);
      const conflict = await this.#conflictOf(transfer);
      if (conflict === undefined) await queue.commit(beginCutover(id, worldOf, clock.nowMs()));
      else await this.#end(transfer, conflict);
    } else {
      // A program such as Redis may write its first file as it stops.
      const refusal = from && (await this.#refusalForLeftData(transfer, from));
      if (refusal !== undefined) return await this.#end(transfer, `${refusal.message}; ${refusal.hint}`);
      if (from !== undefined) for (const volume of volumes) await client.copy(from, to, volume, true, { signal });
      const behindBackupIds = from === undefined ? [] : await this.#volumesBehindLastBackup(from, volumes);
      const keptVolumeNames = await activateTransfer(this.#input.store, queue.state, transfer, clock.nowMs());
      await queue.commit(completeTransfer(id, keptVolumeNames, behindBackupIds));
    }
  }

  /** A move that has ended does not wait for the download, which the node finishes by itself. */
  async #prepareImages(transfer: VolumeTransfer, to: Node, signal: AbortSignal): Promise<void> {
    const requests = imagesForMove(this.context.queue.state, transfer);
    if (requests.length === 0) return;
    signal.throwIfAborted();
    const ended = new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
    await Promise.race([Promise.all(requests.map((request) => this.#input.store.prepareImage(to, request))), ended]);
    signal.throwIfAborted();
  }

  /**
   * Returns the volumes that may lack writes of their last backup, because the node's disk has gone back to an earlier
   * state. Only this node's record of its backups shows that, and the record does not move with the data.
   */
  async #volumesBehindLastBackup(node: Node, volumes: readonly Volume[]): Promise<readonly VolumeId[]> {
    const ids: VolumeId[] = [];
    for (const volume of volumes) {
      const { lastBackup } = this.context.queue.state.volumeBackup.get(volume.id) ?? {};
      if (lastBackup?.isNotedOnNode !== true) continue;
      // An unreadable record must not fail the move. The earlier backups are then kept.
      const recorded = await this.#input.client.recordedSnapshots(node, volume).catch(() => undefined);
      if (recorded?.includes(lastBackup.snapshot) !== true) ids.push(volume.id);
    }
    return ids;
  }

  /** Ends a transfer. If the source's data is unavailable, keeps the copied data, which may be the newest left. */
  async #end({ id, volumeIds, from, to }: VolumeTransfer, reason: string): Promise<undefined> {
    const { queue, worldOf } = this.context;
    const { state, presence } = worldOf(queue.state);
    const [move, node] = [{ id, volumeIds, to }, state.node.get(to)];
    const volumes = volumesOf(state, move);
    const source = from !== undefined && presence.get(from) === "ready" ? state.node.get(from) : undefined;
    const isOnSource = (volume: Volume): boolean =>
      source !== undefined && hasData(state, volume, source) && !isDataMissing(pinOf(state, volume.id));
    if (from === undefined || node === undefined || volumes.every(isOnSource)) {
      await queue.commit(cancelTransfer(id, reason));
      return;
    }
    const names =
      presence.get(to) === "ready"
        ? await keepUnfinishedMove(this.#input.store, move, node, volumes).catch(() => undefined)
        : undefined;
    const noteOn = (kept: string): string =>
      `. What had arrived on ${node.name} stays as ${kept} until you run \`davit volume prune\`. It may be newer than the data in use, but it may be incomplete`;
    await queue.commit(
      names === undefined
        ? endMoveAndKeepData(move, `${reason}${noteOn("old data, which davit lists when that node answers,")}`)
        : cancelTransfer(id, names.length === 0 ? reason : `${reason}${noteOn(names.join(", "))}`),
    );
  }

  async #keepData(move: UnfinishedMove): Promise<Retry | undefined> {
    const { queue } = this.context;
    const node = queue.state.node.get(move.to);
    try {
      if (node !== undefined) await keepUnfinishedMove(this.#input.store, move, node, volumesOf(queue.state, move));
    } catch (error) {
      return { reason: `cannot keep the data of an unfinished move: ${reasonOf(error)}` };
    }
    await queue.commit(forgetUnfinishedMove(move.id));
    return undefined;
  }

  async #conflictOf(transfer: VolumeTransfer): Promise<string | undefined> {
    try {
      await this.checkMove(transfer);
      return undefined;
    } catch (error) {
      if (error instanceof DavitError && error.code === "conflict") return error.message;
      throw error;
    }
  }

  /** Deletes the temporary data of a transfer that has completed, was cancelled or has failed for good. */
  async #cleanUp(transfer: VolumeTransfer, volumes: readonly Volume[]): Promise<undefined> {
    const { state } = this.context.queue;
    const { client } = this.#input;
    const [from, to] = [state.node.get(transfer.from ?? ""), state.node.get(transfer.to)];
    for (const volume of volumes) {
      // A later transfer or restore of the volume may already use the same temporary locations.
      if (from !== undefined && transferOf(state, volume.id)?.from !== from.id)
        await client.cleanUpSource(from, volume);
      const isReused = ownedStagingNames(this.context.queue.state, transfer.to).includes(
        stagingName("incoming", volume.id),
      );
      if (to !== undefined && !isReused) await client.discardStaging(to, volume);
    }
    this.#transfersToCleanUp.delete(transfer.id);
  }

  async #copyWhileRunning(
    id: string,
    from: Node,
    to: Node,
    volumes: readonly Volume[],
    control: JobControl,
  ): Promise<void> {
    const { queue, clock } = this.context;
    const { client } = this.#input;
    for (let pass = 1; pass <= MAX_PASSES; pass++) {
      const startedMs = clock.bootMs();
      let hasChanged = false;
      for (const volume of volumes) {
        if (!queue.state.volumeTransfer.has(id)) return;
        if (await client.copy(from, to, volume, false, control)) hasChanged = true;
      }
      // Always run a second pass. It has to replace the files that the services have changed, so it shows whether the
      // target has enough space for that.
      if (pass > 1 && (!hasChanged || clock.bootMs() - startedMs < SHORT_PASS_MS)) return;
    }
  }
}

function volumesOf({ volume }: State, { volumeIds }: Pick<VolumeTransfer, "volumeIds">): readonly Volume[] {
  return volumeIds.flatMap((id) => volume.get(id) ?? []);
}

/** True if the node has current or stale data of this volume. */
function hasData({ volumePin }: State, { id }: Volume, node: Node): boolean {
  return holdersOf(volumePin.get(id)).includes(node.id);
}

function slotsOfMove(state: State, transfer: VolumeTransfer): readonly Slot[] {
  const { from, to } = transfer;
  if (from === undefined) return [];
  return volumesOf(state, transfer).flatMap(({ stack }) =>
    slotsFor(state, "moves", stack, [state.node.get(from), state.node.get(to)]),
  );
}
