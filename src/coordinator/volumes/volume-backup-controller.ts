// Creates, verifies and restores volume backups. Each run is derived from the state and can safely be interrupted and
// repeated, so it continues after a coordinator restart.

import {
  repositoryAccess,
  backupSecrets,
  ensureDefaultPassword,
  PASSWORD_SECRET,
} from "../../core/commands/volumes/backup-secrets.ts";
import type { CommandContext } from "../../core/commands/command.ts";
import {
  readStages,
  repositoryStage,
  type BackupStage,
  nextDueMs,
  stageOfBackup,
  startDueBackups,
} from "../../core/commands/volumes/due-backups.ts";
import {
  recordRestoreStaged,
  recordBackup,
  backupOf,
  repositoryOf,
  recordRunFailure,
  recordWaitReason,
  recordVerification,
} from "../../core/commands/volumes/volume-backups.ts";
import { failedSpanOf } from "../../core/facts/volume-backups.ts";
import { DavitError, type ErrorCode, reasonOf } from "../../core/model/errors.ts";
import type { NodeId, VolumeId } from "../../core/model/ids.ts";
import type { Volume } from "../../core/model/records.ts";
import type { SecretValue } from "../../core/model/secret.ts";
import type { BackupRun } from "../../core/model/volume-backup.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";
import type { BackupTarget, ResticClient, Snapshot } from "./restic-client.ts";

/** Maximum time between schedule checks. It applies even if the next run is far away, because the clock may jump. */
const CHECK_INTERVAL_MS = 30_000;
const MIN_DELAY_MS = 1_000;
/** Errors that a retry cannot fix. */
const PERMANENT_ERRORS: ReadonlySet<ErrorCode> = new Set([
  "invalid_input",
  "conflict",
  "not_found",
  "not_supported",
  "in_use",
]);

export type VolumeBackupControllerInput = {
  readonly commandContext: () => CommandContext;
  readonly hosts: ResticClient;
  readonly unseal: (sealed: string) => string;
  /** Generates a random password and returns it encrypted, as a secret with this name. */
  readonly newPassword: (name: string) => SecretValue;
};

export class VolumeBackupController extends Controller {
  readonly #input: VolumeBackupControllerInput;

  constructor(context: ControllerContext, input: VolumeBackupControllerInput) {
    super(context, { name: "volume-backups", wakeOn: "any change", retryMs: MIN_DELAY_MS });
    this.#input = input;
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, worldOf } = this.context;
    const { nowMs, nextRunTime, newId } = this.#input.commandContext();
    const startDue = startDueBackups({ worldOf, nowMs, nextRunTime, newId });
    if (startDue(queue.state).changes.length > 0) await queue.commit(startDue);
    this.#startRuns();
    return Math.max(MIN_DELAY_MS, Math.min(CHECK_INTERVAL_MS, nextDueMs(queue.state, nowMs) - nowMs));
  }

  /** Lists a volume's snapshots by running restic on the given node. */
  async snapshots(volumeId: VolumeId, nodeId: NodeId): Promise<readonly Snapshot[]> {
    const { queue, worldOf } = this.context;
    const { hosts } = this.#input;
    const stage = repositoryStage(worldOf(queue.state), backupOf(queue.state, volumeId), nodeId, "read");
    if (stage.kind !== "proceed") throw new DavitError("unavailable", `list the backups: ${stage.reason}`);
    return await hosts.snapshots(await this.#readTargetOf(stage));
  }

  /**
   * Starts at most one run per volume, because parallel runs would block each other anyway. A stage of kind "proceed"
   * is ready to run.
   */
  #startRuns(): void {
    const { queue, worldOf } = this.context;
    for (const record of queue.state.volumeBackup.values()) {
      const { id, run } = record;
      if (run === undefined) continue;
      const stage = stageOfBackup(worldOf(queue.state), record, run);
      if (stage.kind !== "wait") this.jobs.run(id, () => this.#runStage(id, run, stage));
      else if (run.message !== stage.reason)
        this.jobs.run(`${id} waits`, async () => void (await queue.commit(recordWaitReason(id, run.id, stage.reason))));
    }
  }

  async #runStage(id: VolumeId, run: BackupRun, stage: BackupStage): Promise<Retry | undefined> {
    const { queue, log, clock } = this.context;
    try {
      if (stage.kind !== "proceed") throw new DavitError("conflict", stage.reason);
      await this.#execute(run, stage);
      return undefined;
    } catch (error) {
      if (this.isStopped) return undefined;
      const reason = reasonOf(error);
      log.warn("a backup of a volume failed", { volume: id, work: run.kind, reason });
      const isPermanent = error instanceof DavitError && PERMANENT_ERRORS.has(error.code);
      await queue.commit(recordRunFailure({ id, runId: run.id, nowMs: clock.nowMs() }, reason, isPermanent));
      return queue.state.volumeBackup.get(id)?.run?.id === run.id ? { reason } : undefined;
    }
  }

  /**
   * Runs a verification, a restore or a backup. In the record, `last` is the latest backup, and `used` describes the
   * repository that it was written to.
   */
  async #execute(run: BackupRun, stage: Extract<BackupStage, { kind: "proceed" }>): Promise<void> {
    const { queue, clock, worldOf } = this.context;
    const { hosts, commandContext, newPassword } = this.#input;
    const { volume } = stage;
    const record = backupOf(queue.state, volume.id);
    if (run.kind === "backup" && volume.backup?.password === undefined) {
      const value = newPassword(PASSWORD_SECRET);
      await queue.commit((state) => ensureDefaultPassword(state, value, commandContext()));
    }
    const target = run.kind === "backup" ? this.#targetOf(stage) : await this.#readTargetOf(stage);
    const runEnd = (): { id: VolumeId; runId: BackupRun["id"]; nowMs: number } => {
      return { id: volume.id, runId: run.id, nowMs: clock.nowMs() };
    };
    const bytes = record.last?.bytes ?? 0;
    if (run.kind === "verify") {
      const verified = await hosts.verify(target, bytes);
      await queue.commit(recordVerification({ ...runEnd(), ...verified }));
    } else if (run.kind === "restore") {
      const snapshot = await hosts.restore(target, run.snapshot ?? "latest", bytes);
      const isConnected = (id: NodeId): boolean => worldOf(queue.state).presence.get(id) === "ready";
      await queue.commit(recordRestoreStaged({ ...runEnd(), snapshot }, { isConnected, worldOf }, commandContext()));
    } else {
      const repository = repositoryOf(volume, record) ?? "";
      const isNew = record.used?.repository !== repository;
      const outcome = await hosts.backUp(target, {
        ...optionsOf(volume),
        ...(isNew ? { newFormat: await hosts.newFormat([...queue.state.node.values()]) } : {}),
      });
      const descriptionParts = [
        `${formatMebibytes(outcome.addedBytes)} of ${formatMebibytes(outcome.bytes)} were new`,
        outcome.note,
      ];
      const summary = descriptionParts.filter((text) => text !== "").join("; ");
      const used = repositoryAccess(repository, volume);
      await queue.commit(recordBackup({ ...runEnd(), ...outcome, usedSettings: used, description: summary }));
    }
  }

  /**
   * Returns the repository to read from. After a configuration change there may be two candidates; the first one that
   * has backups is used.
   */
  async #readTargetOf(stage: Extract<BackupStage, { kind: "proceed" }>): Promise<BackupTarget> {
    const { queue, worldOf } = this.context;
    const volume = queue.state.volume.get(stage.volume.id) ?? stage.volume;
    const candidates = readStages(worldOf(queue.state), backupOf(queue.state, volume.id), stage.node.id, volume);
    if (candidates.length === 1) return this.#targetOf(stage);
    const reasons: string[] = [];
    for (const { name, stage: candidate } of candidates) {
      try {
        if (candidate.kind !== "proceed") throw new Error(candidate.reason);
        const target = this.#targetOf(candidate);
        if ((await this.#input.hosts.snapshots(target)).length > 0) return target;
        reasons.push(`${name}: it has no backups`);
      } catch (error) {
        reasons.push(`${name}: ${reasonOf(error)}`);
      }
    }
    throw new DavitError("unavailable", reasons.join("; "));
  }

  #targetOf({ node, volume, repository, repositoryNode }: Extract<BackupStage, { kind: "proceed" }>): BackupTarget {
    const { queue } = this.context;
    const { unseal } = this.#input;
    const record = backupOf(queue.state, volume.id);
    const { last, unmarked = [] } = record;
    const failedBackups = { lastGood: last?.snapshot, span: failedSpanOf(record, volume.createdAtMs), unmarked };
    return {
      node,
      volume,
      repository,
      repositoryNode,
      failedBackups,
      secrets: backupSecrets(queue.state, volume, unseal),
    };
  }
}

function optionsOf({ backup }: Volume): Parameters<ResticClient["backUp"]>[1] {
  const { keep = {}, service, before, after } = backup ?? {};
  return { service, before, after, keep: Object.entries(keep).map(([name, count]) => `--keep-${name}=${count}`) };
}

function formatMebibytes(bytes: number): string {
  return `${(bytes / 1_048_576).toFixed(1)} MiB`;
}
