// Creates, verifies and restores volume backups. Each run is derived from the state and can safely be interrupted and
// repeated, so it continues after a coordinator restart.

import { accessTo, backupSecrets, keepPassword, PASSWORD_SECRET } from "../../core/commands/backup-secrets.ts";
import type { CommandContext } from "../../core/commands/command.ts";
import {
  backupPlace,
  type BackupStage,
  nextDueMs,
  stageOfBackup,
  startDueBackups,
} from "../../core/commands/due-backups.ts";
import {
  backupArrived,
  backupMade,
  backupOf,
  repositoryOf,
  runFailed,
  runWaits,
  backupVerified,
} from "../../core/commands/volume-backups.ts";
import { DavitError, type ErrorCode, reasonOf } from "../../core/model/errors.ts";
import type { NodeId, VolumeId } from "../../core/model/ids.ts";
import type { Volume } from "../../core/model/records.ts";
import type { SecretValue } from "../../core/model/secret.ts";
import type { BackupRun } from "../../core/model/volume-backup.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";
import type { BackupPlace, ResticHosts, Snapshot } from "./restic-hosts.ts";

/** Schedules are checked at this interval even if their next run is far away, because the clock may jump. */
const LOOK_EVERY_MS = 30_000;
const SHORTEST_WAIT_MS = 1_000;
/** Errors that a retry cannot fix. */
const FINAL: ReadonlySet<ErrorCode> = new Set(["invalid_input", "conflict", "not_found", "not_supported", "in_use"]);

export type VolumeBackupsInput = {
  readonly commandContext: () => CommandContext;
  readonly hosts: ResticHosts;
  readonly unseal: (sealed: string) => string;
  /** Generates a random password and returns it encrypted, as a secret with this name. */
  readonly newPassword: (name: string) => SecretValue;
};

export class VolumeBackups extends Controller {
  readonly #input: VolumeBackupsInput;

  constructor(context: ControllerContext, input: VolumeBackupsInput) {
    super(context, { name: "volume-backups", wakeOn: "any change", retryMs: SHORTEST_WAIT_MS });
    this.#input = input;
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, worldOf } = this.context;
    const { nowMs, nextTick, newId } = this.#input.commandContext();
    const startDue = startDueBackups({ worldOf, nowMs, nextTick, newId });
    if (startDue(queue.state).changes.length > 0) await queue.commit(startDue);
    this.#startRuns();
    return Math.max(SHORTEST_WAIT_MS, Math.min(LOOK_EVERY_MS, nextDueMs(queue.state, nowMs) - nowMs));
  }

  /** Lists a volume's snapshots by running restic on the given node. */
  async snapshots(volumeId: VolumeId, nodeId: NodeId): Promise<readonly Snapshot[]> {
    const { queue, worldOf } = this.context;
    const { hosts } = this.#input;
    const stage = backupPlace(worldOf(queue.state), backupOf(queue.state, volumeId), nodeId, "read");
    if (stage.kind !== "go") throw new DavitError("unavailable", `list the backups: ${stage.why}`);
    return await hosts.snapshots(this.#placeOf(stage));
  }

  /** Starts at most one run per volume, because parallel runs would block each other anyway. */
  #startRuns(): void {
    const { queue, worldOf } = this.context;
    for (const record of queue.state.volumeBackup.values()) {
      const { id, run } = record;
      if (run === undefined) continue;
      const stage = stageOfBackup(worldOf(queue.state), record, run);
      if (stage.kind !== "wait") this.jobs.run(id, () => this.#runStage(id, run, stage));
      else if (run.message !== stage.why)
        this.jobs.run(`${id} waits`, async () => void (await queue.commit(runWaits(id, run.id, stage.why))));
    }
  }

  async #runStage(id: VolumeId, run: BackupRun, stage: BackupStage): Promise<Retry | undefined> {
    const { queue, log, clock } = this.context;
    try {
      if (stage.kind !== "go") throw new DavitError("conflict", stage.why);
      await this.#do(run, stage);
      return undefined;
    } catch (error) {
      if (this.isStopped) return undefined;
      const reason = reasonOf(error);
      log.warn("a backup of a volume failed", { volume: id, work: run.kind, reason });
      const isFinal = error instanceof DavitError && FINAL.has(error.code);
      await queue.commit(runFailed({ id, runId: run.id, nowMs: clock.nowMs() }, reason, isFinal));
      return queue.state.volumeBackup.get(id)?.run?.id === run.id ? { reason } : undefined;
    }
  }

  async #do(run: BackupRun, stage: Extract<BackupStage, { kind: "go" }>): Promise<void> {
    const { queue, clock, worldOf } = this.context;
    const { hosts, commandContext, newPassword } = this.#input;
    const { volume } = stage;
    const record = backupOf(queue.state, volume.id);
    if (run.kind === "backup" && volume.backup?.password === undefined) {
      const value = newPassword(PASSWORD_SECRET);
      await queue.commit((now) => keepPassword(now, value, commandContext()));
    }
    const place = this.#placeOf(stage);
    const ending = (): { id: VolumeId; runId: BackupRun["id"]; nowMs: number } => {
      return { id: volume.id, runId: run.id, nowMs: clock.nowMs() };
    };
    const bytes = record.last?.bytes ?? 0;
    if (run.kind === "verify") {
      const passed = await hosts.verify(place, bytes);
      await queue.commit(backupVerified({ ...ending(), ...passed }));
    } else if (run.kind === "restore") {
      await hosts.restore(place, run.snapshot ?? "latest", bytes);
      const isInContact = (id: NodeId): boolean => worldOf(queue.state).presence.get(id) === "ready";
      await queue.commit(backupArrived(ending(), { isInContact, worldOf }, commandContext()));
    } else {
      const repository = repositoryOf(volume, record) ?? "";
      const isNew = record.used?.repository !== repository;
      const made = await hosts.backUp(place, {
        ...optionsOf(volume),
        ...(isNew ? { newFormat: await hosts.newFormat([...queue.state.node.values()]) } : {}),
      });
      const description = [`${mebibytes(made.addedBytes)} of ${mebibytes(made.bytes)} were new`, made.note];
      const told = description.filter((text) => text !== "").join("; ");
      const used = accessTo(repository, volume);
      await queue.commit(backupMade({ ...ending(), ...made, used, description: told }));
    }
  }

  #placeOf({ node, volume, repository, repositoryNode }: Extract<BackupStage, { kind: "go" }>): BackupPlace {
    const { queue } = this.context;
    const { unseal } = this.#input;
    return { node, volume, repository, repositoryNode, secrets: backupSecrets(queue.state, volume, unseal) };
  }
}

function optionsOf({ backup }: Volume): Parameters<ResticHosts["backUp"]>[1] {
  const { keep = {}, service, before, after } = backup ?? {};
  return { service, before, after, keep: Object.entries(keep).map(([name, count]) => `--keep-${name}=${count}`) };
}

function mebibytes(bytes: number): string {
  return `${(bytes / 1_048_576).toFixed(1)} MiB`;
}
