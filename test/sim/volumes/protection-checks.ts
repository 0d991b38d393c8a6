// Checks what davit records and says about a volume's protection.
//
// D5: no service is stopped for a move whose target has other data, and a transfer to a full disk is not tried again.
// D6: a second copy that davit records as complete is on its node.
// D7: only the stack that owns a volume changes its backups and its second copy.
// D8: the advice for a volume that is gone names its second copy before an empty volume.
// D9: a move that waits for a lost target delays neither backups nor the second copy.

import { volumeView } from "#api/views/volumes/volume-views.ts";
import { backupRecordOf } from "#core/backups/volume-backups.ts";
import { asId, type VolumeId } from "#core/base/ids.ts";
import { backupReadiness } from "#core/commands/backups/due-backups.ts";
import { nextTransferAction } from "#core/commands/volumes/transfer-stages.ts";
import { nextReplicaAction } from "#core/commands/volumes/volume-replicas.ts";
import { hasBackupOrReplica, hasSameBackupAndReplica } from "#core/commands/volumes/volume-settings.ts";
import { isDataMissing } from "#core/facts/volumes/copies.ts";
import { volumeReplicaOf } from "#core/facts/volumes/volume-replicas.ts";
import type { Volume } from "#core/model/records.ts";
import type { VolumeReplica } from "#core/model/volumes/volume-replica.ts";
import type { VolumeTransfer } from "#core/model/volumes/volume-transfer.ts";
import { copyState, type World } from "#core/model/world.ts";
import { volumeProblems } from "#core/problems/volumes.ts";
import type { Commit } from "#ports/store.ts";
import type { ViolationRecorder } from "../checks/violation.ts";
import type { Cluster } from "../world/cluster.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import { BaseObserver } from "../world/simulation.ts";
import { verbsOf } from "./follow-advice.ts";
import { FULL_DISK_ERROR } from "./volume-clients.ts";
import type { VolumeModel } from "./volume-model.ts";

export class ProtectionChecks extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #cluster: Cluster;
  readonly #model: VolumeModel;
  /** The foreign folder that each move's target had when the move began. */
  readonly #obstacles = new Map<string, readonly string[] | undefined>();

  constructor(findings: ViolationRecorder, cluster: Cluster, model: VolumeModel) {
    super();
    this.#findings = findings;
    this.#cluster = cluster;
    this.#model = model;
  }

  override commitSubmitted(coordinator: RunningCoordinator, { changes }: Commit): void {
    for (const change of changes) {
      if (change.op !== "put") continue;
      if (change.kind === "volumeTransfer") this.#checkTransfer(change.record);
      if (change.kind === "volumeReplica") this.#checkReplicaExists(change.record);
      if (change.kind === "volume") this.#checkSettings(change.record);
    }
    for (const volume of this.#cluster.state.volume.values()) this.#checkAdvice(volume);
    if (this.#cluster.state.volumeTransfer.size > 0)
      this.#checkWaitingMoves(coordinator.coordinator.context.worldOf(this.#cluster.state));
  }

  /** davit must decide about backups and second copies as it would without the move. */
  #checkWaitingMoves(world: World): void {
    for (const transfer of world.state.volumeTransfer.values()) {
      const { id, volumeIds, from, to, isLocked } = transfer;
      const isWaiting =
        from !== undefined && world.presence.get(from) === "ready" && world.presence.get(to) !== "ready";
      const action = nextTransferAction(world, transfer);
      if (!isWaiting || isLocked === true || action.kind !== "wait") continue;
      const state = copyState(world.state);
      state.volumeTransfer.delete(id);
      const [withMove, withoutMove] = [world, { ...world, state }].map((one) =>
        this.#nextProtectionSteps(one, volumeIds),
      );
      this.#findings.check(
        "D9 waiting move",
        withMove === withoutMove,
        () => `move ${id} changes '${withoutMove}' to '${withMove}'`,
      );
    }
  }

  #nextProtectionSteps(world: World, volumeIds: readonly VolumeId[]): string {
    const run = { id: asId<"backupRun">("check"), kind: "backup", requestedAtMs: 0 } as const;
    const steps = volumeIds.map((id) => {
      const replica = volumeReplicaOf(world.state, id);
      const copyAction = replica && nextReplicaAction(world, replica, Number.MAX_SAFE_INTEGER);
      return `backup: ${backupReadiness(world, backupRecordOf(world.state, id), run).kind}, copy: ${copyAction?.kind}`;
    });
    return steps.join("; ");
  }

  #checkTransfer(transfer: VolumeTransfer): void {
    const { id, from, isLocked, lastError = "" } = transfer;
    this.#findings.check(
      "D5 full disk",
      !lastError.includes(FULL_DISK_ERROR),
      () => `transfer ${id} goes on although the disk is full`,
    );
    const folder = this.#foreignFolderOf(transfer);
    if (!this.#obstacles.has(id)) this.#obstacles.set(id, folder);
    if (from !== undefined && folder !== undefined) this.#findings.count("D5 target with other data");
    if (from !== undefined && isLocked === true && folder !== undefined && folder === this.#obstacles.get(id))
      this.#findings.report("D5", `move ${id} stops its services although its target has other data`);
  }

  #foreignFolderOf({ to, volumeIds }: VolumeTransfer): readonly string[] | undefined {
    const { state, nodes } = this.#cluster;
    const host = nodes.find(({ id }) => id === to);
    return volumeIds
      .map((id) => host && this.#model.diskOf(host).entries.get(state.volume.get(id)?.name ?? ""))
      .map((entry) => (entry?.files.size === 0 ? entry.data?.writes : undefined))
      .find((writes) => writes !== undefined && this.#model.foreignFolders.has(writes));
  }

  #checkReplicaExists({ id, nodeId, volumeIds, snapshotAtMs }: VolumeReplica): void {
    const { state, nodes } = this.#cluster;
    const host = nodes.find((candidate) => candidate.id === nodeId);
    if (host === undefined || snapshotAtMs === undefined || snapshotAtMs !== state.volumeReplica.get(id)?.stagedAtMs)
      return;
    for (const name of volumeIds.flatMap((volumeId) => state.volume.get(volumeId)?.name ?? [])) {
      const isThere =
        this.#model.diskOf(host).entries.has(name) || this.#model.deletedVolumes.has(`${host.name} ${name}`);
      this.#findings.check(
        "D6 complete second copy",
        isThere,
        () => `the second copy of ${name} is complete, but is not on ${host.name}`,
      );
    }
  }

  /** The stacks of a run never change their settings. */
  #checkSettings(volume: Volume): void {
    const before = this.#cluster.state.volume.get(volume.id);
    const isKept = before === undefined || !hasBackupOrReplica(before) || hasSameBackupAndReplica(before, volume);
    this.#findings.check("D7 settings", isKept, () => `the backups or the second copy of ${volume.name} have changed`);
  }

  #checkAdvice(volume: Volume): void {
    const { state } = this.#cluster;
    if (!isDataMissing(state.volumePin.get(volume.id))) return;
    const view = volumeView(state, volume);
    const remedy = volumeProblems(view, () => 0).find(({ kind }) => kind === "volume_data_missing")?.remedy;
    if (remedy !== undefined && view.copy?.at !== undefined)
      this.#findings.check(
        "D8 advice",
        verbsOf(remedy).find((verb) => verb === "promote" || verb === "adopt") === "promote",
        () => `the advice for ${volume.name} lacks its second copy: ${remedy}`,
      );
  }
}
