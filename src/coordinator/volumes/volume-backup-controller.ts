// Creates, verifies and restores volume backups. Each such operation (a "run") is stored in the cluster state and can
// safely be interrupted and repeated, so it continues after a coordinator restart. A `readiness` holds either the
// reason why a run cannot proceed, or the volume, node and repository to use.

import { recoveryPassword } from "#auth/recovery-key.ts";
import { clusterBackupOf } from "#core/backups/cluster/entries.ts";
import { chooseFileReader } from "#core/backups/files/read-files.ts";
import { type MomentPlan, planMoment, settleMoment } from "#core/backups/moments.ts";
import { checkForeignBackups } from "#core/backups/ownership.ts";
import { beginBackup, heldUntilMs, planBackup, repositoryCreation, settleBackup } from "#core/backups/plan-backup.ts";
import { isLossReported, isListingDue, type ListingAttempt } from "#core/backups/presence.ts";
import { isRepositoryMissing, backupRecordOf, repositoryOf, ownsRepository } from "#core/backups/volume-backups.ts";
import { volumeWrittenBy } from "#core/backups/written-by.ts";
import { DavitError, kindOf, reasonOf } from "#core/base/errors.ts";
import type { NodeId, VolumeId } from "#core/base/ids.ts";
import { storeSecret } from "#core/commands/access/secret-values.ts";
import {
  claimRepository,
  recordRestoreStaged,
  recordBackup,
  recordRunFailure,
  recordWaitReason,
} from "#core/commands/backups/backup-results.ts";
import { repositoryAccess, ensureDefaultPassword, isRandomPassword } from "#core/commands/backups/backup-secrets.ts";
import {
  outdatedNodeOf,
  readableRepositoryCandidates,
  checkRepositoryReachable,
  repositoryReadiness,
  type BackupReadiness,
  nextDueMs,
  backupReadiness,
  startDueBackups,
} from "#core/commands/backups/due-backups.ts";
import {
  isRepositoryCheckDue,
  listingFailure,
  recordListing,
  recordRepositoryCheck,
  repositoryCheckKey,
} from "#core/commands/backups/repository-checks.ts";
import { recordVerification, verifyOptionsOf } from "#core/commands/backups/verification.ts";
import { ChangeSet } from "#core/commands/base/change-set.ts";
import type { CommandContext } from "#core/commands/base/command.ts";
import type { IncomingSecret } from "#core/commands/checks/check-secrets.ts";
import { backupHooksOf } from "#core/commands/volumes/volume-settings.ts";
import { nodesAroundTasks, nodeName } from "#core/facts/nodes/nodes.ts";
import { dataNodesOf, nodesWith, pinOf } from "#core/facts/volumes/copies.ts";
import type { SecretValue } from "#core/model/access/secret.ts";
import type { Volume } from "#core/model/records.ts";
import {
  type BackupProgress,
  type BackupRun,
  type BackupSource,
  type Snapshot,
  type VolumeBackup,
  PASSWORD_SECRET,
} from "#core/model/volumes/volume-backup.ts";
import { applyChanges, copyState, type State } from "#core/model/world.ts";
import type { SnapshotFiles, SnapshotFilesRequest } from "#core/protocol/backup-calls.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { FailedAttempt, JobControl, RetryPolicy, Slot } from "../controllers/work-queue.ts";
import { clusterTargetOf, type ReadyBackup, sourceTargetOf, type Target, volumeTargetOf } from "./backup-targets.ts";
import type { ResticClient } from "./clients/restic-client.ts";
import { type ReadAtOneMoment, SharedMoments } from "./clients/shared-moments.ts";
import { type NodeSlots, readerSlotOf, slotsFor } from "./node-slots.ts";

/** Maximum time between schedule checks. It applies even if the next run is far away, because the clock may jump. */
const CHECK_INTERVAL_MS = 30_000;
const MIN_DELAY_MS = 1_000;
/** The run's record counts the attempts. */
const POLICY: RetryPolicy = { permanentErrors: ["invalid_input", "conflict", "not_found", "not_supported", "in_use"] };

/**
 * A placeholder for the volume ID when backups are listed without a volume. The ID names the working directory on the
 * node.
 */
const NO_VOLUME_ID = "listings";

export type VolumeBackupControllerInput = {
  readonly slots: NodeSlots;
  readonly commandContext: () => CommandContext;
  readonly restic: ResticClient;
  readonly decrypt: (encrypted: string) => string;
  readonly recoveryKey: string;
  /** Returns the default password, encrypted, as a secret with this name. */
  readonly newPassword: (name: string) => SecretValue;
  /** Called when a node has stopped writing a backup to a staging volume, even if the restore was cancelled meanwhile. */
  readonly onRestoreEnded: (nodeId: NodeId) => void;
};

export class VolumeBackupController extends Controller {
  readonly #input: VolumeBackupControllerInput;
  /** When each volume's last backup was last looked for. Only a changed result is stored. */
  readonly #listings = new Map<VolumeId, ListingAttempt>();
  readonly #moments = new SharedMoments();

  constructor(context: ControllerContext, input: VolumeBackupControllerInput) {
    super(context, { name: "volume-backups", wakeOn: "any change", retryMs: MIN_DELAY_MS, slots: input.slots });
    this.#input = input;
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, worldOf } = this.context;
    const { nowMs, nextRunTime, newId } = this.#input.commandContext();
    const startDue = startDueBackups({ worldOf, nowMs, nextRunTime, newId });
    if (startDue(queue.state).changes.length > 0) await queue.commit(startDue);
    this.#startRuns();
    this.#startChecks(nowMs);
    this.#startListings(nowMs);
    return Math.max(MIN_DELAY_MS, Math.min(CHECK_INTERVAL_MS, nextDueMs(queue.state, nowMs) - nowMs));
  }

  /** Lists a volume's snapshots by running restic on the given node. */
  async listSnapshots(
    volumeId: VolumeId,
    nodeId: NodeId,
    { mayInstall } = { mayInstall: true },
  ): Promise<readonly Snapshot[]> {
    const { queue, worldOf } = this.context;
    const { restic } = this.#input;
    const readiness = repositoryReadiness(worldOf(queue.state), backupRecordOf(queue.state, volumeId), nodeId, "read");
    if (readiness.kind !== "proceed") throw unreadableError(readiness);
    if (!mayInstall) await restic.requireInstalled(readiness.node);
    return await this.#listAndRecord(volumeId, await this.#findTargetToRead(readiness), { withSizes: true });
  }

  /** Reads a file or folder of a snapshot that `listSnapshots` has listed on that node. */
  async *readFiles(
    volumeId: VolumeId,
    nodeId: NodeId,
    request: SnapshotFilesRequest,
    signal: AbortSignal,
  ): SnapshotFiles {
    const { queue, worldOf } = this.context;
    const readiness = repositoryReadiness(worldOf(queue.state), backupRecordOf(queue.state, volumeId), nodeId, "read");
    if (readiness.kind !== "proceed") throw unreadableError(readiness);
    const target = await this.#findTargetToRead(readiness);
    const node = chooseFileReader(queue.state, target);
    return yield* this.#input.restic.readFiles({ ...target, node, signal }, request);
  }

  /** Like `listSnapshots`, but takes the location of the backups, so the volume does not need to exist. */
  async listSourceSnapshots(source: BackupSource, nodeId: NodeId): Promise<readonly Snapshot[]> {
    const { queue, worldOf } = this.context;
    const location = checkRepositoryReachable(worldOf(queue.state), nodeId, source.repository);
    if (location.kind !== "proceed") throw unreadableError(location);
    return await this.#input.restic.listSnapshots(this.#sourceTarget(source, location, NO_VOLUME_ID), {
      withSizes: true,
    });
  }

  /** Lists the backups that a new volume would find. `newSecrets` are those that its deployment is going to store. */
  async listEarlierSnapshots(
    source: BackupSource,
    nodeId: NodeId,
    { newSecrets, signal }: { readonly newSecrets: readonly IncomingSecret[]; readonly signal: AbortSignal },
  ): Promise<readonly Snapshot[]> {
    const { queue, worldOf } = this.context;
    const location = checkRepositoryReachable(worldOf(queue.state), nodeId, source.repository);
    if (location.kind !== "proceed") throw new DavitError("unavailable", location.reason);
    const hasDefaultPassword = source.password === PASSWORD_SECRET;
    const state = this.#stateWithSecrets(hasDefaultPassword, newSecrets);
    const target = this.#sourceTarget(source, location, NO_VOLUME_ID, state);
    const snapshots = await this.#input.restic.listSnapshots({ ...target, signal });
    // The password has opened these backups, and the restore that davit advises needs it.
    if (snapshots.length > 0 && hasDefaultPassword) await this.#storeDefaultPassword({});
    return snapshots;
  }

  /** Returns a copy of the state that is not saved. The default password exists only after the first backup. */
  #stateWithSecrets(needsDefaultPassword: boolean, secrets: readonly IncomingSecret[] = []): State {
    const { newPassword, commandContext } = this.#input;
    const [state, changeSet] = [copyState(this.context.queue.state), new ChangeSet()];
    for (const secret of secrets) storeSecret(state, secret, undefined, commandContext(), changeSet);
    applyChanges(state, changeSet.finish(undefined).changes);
    if (needsDefaultPassword)
      applyChanges(state, ensureDefaultPassword(state, newPassword(PASSWORD_SECRET), commandContext()).changes);
    return state;
  }

  /** Returns how far the volume's running backup has read its files, if its node has said so. */
  progressOf(id: VolumeId): BackupProgress | undefined {
    return this.jobs.progressOf(id);
  }

  /**
   * Starts each pending run, or records why it must wait. At most one run per volume is started, because parallel runs
   * would block each other anyway.
   */
  #startRuns(): void {
    const { queue, worldOf } = this.context;
    const pending = [...queue.state.volumeBackup.values()].flatMap((record) =>
      record.run ? { record, run: record.run } : [],
    );
    for (const { record, run } of pending.sort((a, b) => compareRuns(a.run, b.run))) {
      const { id } = record;
      const readiness = backupReadiness(worldOf(queue.state), record, run);
      const full =
        readiness.kind === "wait"
          ? undefined
          : this.jobs.run(id, (control) => this.#execute(id, run, readiness, control), {
              slots: slotsOfBackup(queue.state, readiness, run),
              isWanted: () => queue.state.volumeBackup.get(id)?.run?.id === run.id,
              policy: POLICY,
              onFailure: (attempt) => this.#recordFailure(id, run, attempt),
            });
      const reason =
        readiness.kind === "wait"
          ? readiness.reason
          : full && `${full.nodeName} is busy with ${full.max} other ${full.noun}`;
      if (reason !== undefined && run.message !== reason)
        this.jobs.run(`${id} waits`, async () => {
          await queue.commit(recordWaitReason(id, run.id, reason));
        });
    }
  }

  /**
   * Starts the repository checks that are due. Each check runs on the node that will make the backups. A check is
   * skipped if it would involve an outdated agent.
   */
  #startChecks(nowMs: number): void {
    const { queue, worldOf } = this.context;
    const { state } = queue;
    for (const volume of state.volume.values()) {
      const [nodeId] = dataNodesOf(state.volumePin.get(volume.id));
      if (nodeId === undefined || !isRepositoryCheckDue(state, volume, nowMs)) continue;
      const readiness = repositoryReadiness(worldOf(state), backupRecordOf(state, volume.id), nodeId, "write");
      if (readiness.kind !== "proceed" || outdatedNodeOf(state, readiness) !== undefined) continue;
      const slots = slotsOfBackup(state, readiness);
      this.jobs.run(`${volume.id} check`, () => this.#checkRepository(readiness), { slots });
    }
  }

  /**
   * Checks the repository by listing its snapshots, and records the result. The check does not create the repository,
   * because that would set the password, and the user may still want to choose one.
   */
  async #checkRepository(readiness: ReadyBackup): Promise<undefined> {
    const { queue, clock } = this.context;
    const { restic } = this.#input;
    const { volume } = readiness;
    const [record, settingsKey = ""] = [
      backupRecordOf(queue.state, volume.id),
      repositoryCheckKey(queue.state, volume),
    ];
    const repository = volume.backup?.repository ?? "";
    let failure: string | undefined;
    let hasEarlierBackups = false;
    try {
      const state = this.#stateWithSecrets(volume.backup?.password === undefined);
      const snapshots = await restic.listSnapshots(this.#targetOf(readiness, state));
      const complete = snapshots.filter(({ isIncomplete }) => isIncomplete !== true);
      failure = checkForeignBackups(record, { volume: volume.name, repository }, complete);
      hasEarlierBackups = failure !== undefined;
      // The password has opened these backups, and the restore that davit advises needs it.
      if (hasEarlierBackups) await this.#storeDefaultPassword(volume);
    } catch (error) {
      failure = listingFailure(record, repository, reasonOf(error));
    }
    if (this.isStopped) return;
    await queue.commit(
      recordRepositoryCheck(record, {
        settingsKey,
        atMs: clock.nowMs(),
        ...(failure && { failure }),
        ...(hasEarlierBackups && { hasEarlierBackups }),
      }),
    );
  }

  /** Looks whether the last backups still exist: one volume of a stack at a time, so no stack's server delays another. */
  #startListings(nowMs: number): void {
    const { queue, worldOf } = this.context;
    const { state } = queue;
    for (const id of this.#listings.keys()) if (!state.volumeBackup.has(id)) this.#listings.delete(id);
    for (const record of state.volumeBackup.values()) {
      const { id, usedSettings } = record;
      const [volume, [nodeId]] = [state.volume.get(id), dataNodesOf(state.volumePin.get(id))];
      if (volume === undefined || nodeId === undefined || usedSettings === undefined) continue;
      const location = checkRepositoryReachable(worldOf(state), nodeId, usedSettings.repository);
      if (location.kind !== "proceed" || !isListingDue(record, location, this.#listings.get(id), nowMs)) continue;
      // A user who has ended the backups may have withdrawn the login to their server.
      if (repositoryOf(volume, record) === undefined && ["s3", "sftp"].includes(location.repository.kind)) continue;
      const readiness = { ...location, volume: { ...volume, backup: usedSettings } };
      const list = async (): Promise<undefined> => {
        this.#listings.set(id, { atMs: nowMs, repositoryNodeId: location.repositoryNode?.id });
        await this.#listAndRecord(id, this.#targetOf(readiness), { withSizes: false });
      };
      // A failed listing is a result like any other, and `isListingDue` decides when it is repeated.
      this.jobs.run(`${volume.stack ?? ""} listing`, () => list().catch(() => undefined), {
        slots: slotsOfBackup(state, readiness),
      });
    }
  }

  /** Lists the snapshots, and records whether the last backup is among them if it should be. */
  async #listAndRecord(
    id: VolumeId,
    target: Target,
    options: { readonly withSizes: boolean },
  ): Promise<readonly Snapshot[]> {
    const { queue, clock } = this.context;
    const record = backupRecordOf(queue.state, id);
    const listing = this.#input.restic.listSnapshots(target, options);
    const result = await listing.then(
      (snapshots) => ({ snapshots }),
      (error: unknown) => ({ error: reasonOf(error) }),
    );
    const attempt = { atMs: clock.nowMs(), repositoryNodeId: target.repositoryNode?.id };
    // Another node than the volume's may lack a mounted share, or the way to a server.
    const isConclusive =
      target.repository.kind === "node" || dataNodesOf(queue.state.volumePin.get(id)).includes(target.node.id);
    if (!this.isStopped && isConclusive && target.repositoryAsWritten === record.usedSettings?.repository)
      // The user gets the list even if the coordinator's disk is full.
      await queue.commit(recordListing(record, attempt, result)).catch(() => undefined);
    return await listing;
  }

  async #recordFailure(id: VolumeId, run: BackupRun, { error, reason, isPermanent }: FailedAttempt): Promise<void> {
    const { queue, log, clock } = this.context;
    log.warn("a backup of a volume failed", { volume: id, work: run.kind, reason });
    const finished = { id, runId: run.id, nowMs: clock.nowMs() };
    await queue.commit(recordRunFailure(finished, reason, isPermanent, kindOf(error)));
  }

  /** A backup is not interrupted when its run is cancelled. A restore is, and so is a trial, which may take minutes. */
  async #execute(
    id: VolumeId,
    run: BackupRun,
    readiness: BackupReadiness,
    { signal, onProgress }: JobControl,
  ): Promise<undefined> {
    const { queue, clock, worldOf } = this.context;
    const { restic, commandContext } = this.#input;
    if (readiness.kind !== "proceed") throw new DavitError("conflict", readiness.reason);
    // The wait is over. The error of a failed attempt stays until the next result.
    if (run.message !== undefined && run.failures === undefined)
      await queue.commit(recordWaitReason(id, run.id, undefined));
    const { name } = readiness.volume;
    if (run.kind === "backup") {
      const moment = planMoment(queue.state, readiness.volume, readiness.node, run);
      const backUp = (read?: ReadAtOneMoment): Promise<undefined> =>
        this.#backUp(run, readiness, moment, { readAtOneMoment: read, onProgress });
      return await (moment.kind === "moment" ? this.#moments.during(moment.group, backUp) : backUp());
    }
    const target = await this.#findTargetToRead(readiness, run.source);
    if (run.kind === "verify") {
      const verified = await restic.verify({ ...target, signal }, verifyOptionsOf(queue.state, id), run.snapshot);
      await queue.commit(recordVerification({ id, runId: run.id, nowMs: clock.nowMs(), ...verified }));
      return;
    }
    const { id: snapshot, atMs } = await restic
      .restore({ ...target, signal }, name, run.latestAtRequest ?? run.snapshot ?? "latest", run.deletableFingerprint)
      .finally(() => this.#input.onRestoreEnded(readiness.node.id));
    const repository =
      target.sourceVolumeName === name && target.folder === undefined ? target.repositoryAsWritten : undefined;
    const staged = { id, runId: run.id, nowMs: clock.nowMs(), snapshot, atMs, repository };
    const isConnected = (nodeId: NodeId): boolean => worldOf(queue.state).presence.get(nodeId) === "ready";
    await queue.commit(recordRestoreStaged(staged, { isConnected, worldOf }, commandContext()));
  }

  async #backUp(
    run: BackupRun,
    readiness: ReadyBackup,
    momentPlan: MomentPlan,
    {
      readAtOneMoment,
      onProgress,
    }: Pick<JobControl, "onProgress"> & { readonly readAtOneMoment: ReadAtOneMoment | undefined },
  ): Promise<undefined> {
    const { queue, clock } = this.context;
    const { restic } = this.#input;
    const { volume, node } = readiness;
    const start = beginBackup(queue.state, volume, node.id, run);
    const { record, origin } = start;
    const target = await this.#prepareRepository(record, readiness);
    const inherited = await this.#claimRepository(volume, target);
    const snapshots = inherited ?? (start.isSameData ? undefined : await restic.listSnapshots(target));
    const plan = planBackup(start, inherited, snapshots);
    const hasRecoveryPassword = inherited === undefined && record.lastBackup?.hasRecoveryPassword === true;
    const claimed = { ...this.#targetOf(readiness), isNew: target.isNew, onProgress };
    const outcome = await restic.backUp(claimed, {
      hooks: backupHooksOf(queue.state, volume),
      writtenBy: volumeWrittenBy(queue.state, volume),
      repository: target.repositoryAsWritten,
      retentionPolicy: { ...volume.backup?.keep },
      recoveryPasswords: hasRecoveryPassword ? [] : this.#recoveryPasswordsFor(volume, target),
      keepsAllUntilMs: plan.holds.keptBackups?.untilMs,
      heldUntilMs: (found) => heldUntilMs(queue.state, plan, found, clock.nowMs()),
      previousAtMs: record.lastBackup?.atMs,
      readsAllFiles: hasFailedVerification(record),
      refuseIfEmpty: plan.refuseIfEmpty,
      readAtOneMoment,
    });
    const settled = settleBackup(plan, outcome);
    const moment = settleMoment(
      momentPlan,
      outcome.moment,
      record.lastBackup?.futilePauses,
      clock.nowMs(),
      outcome.liveDatabase,
    );
    const warnings = [...moment.warnings, ...outcome.warnings];
    const notes = [outcome.notes, otherNodesNote(queue.state, readiness), sameNodeNote(target), settled.notes].flat();
    const description = [describeNewData(outcome), ...moment.notes, ...notes].join("; ");
    const usedSettings = repositoryAccess(volume);
    const finished = { id: volume.id, runId: run.id, nowMs: clock.nowMs() };
    const startsAgain = isLossReported(record) && inherited?.length === 0;
    const details = { origin, usedSettings, description, startsAgain, repositoryNodeId: target.repositoryNode?.id };
    await queue.commit(recordBackup({ ...finished, ...outcome, ...settled, ...moment, ...details, warnings }));
    this.#listings.delete(volume.id);
  }

  /**
   * Returns the passwords that every repository gets besides its own. One is derived from the recovery key. If its own
   * was generated at random, the other is the default password, which a restored coordinator can derive again.
   */
  #recoveryPasswordsFor(volume: Volume, { secrets }: Target): readonly string[] {
    const { decrypt, newPassword, recoveryKey } = this.#input;
    const defaultPassword = decrypt(newPassword(PASSWORD_SECRET).sealed);
    const isRandom = isRandomPassword(volume, secrets["RESTIC_PASSWORD"] ?? "", defaultPassword);
    return [btoa(recoveryPassword(recoveryKey, volume.name)), ...(isRandom ? [defaultPassword] : [])];
  }

  async #storeDefaultPassword({ backup }: Pick<Volume, "backup">): Promise<void> {
    const { commandContext, newPassword } = this.#input;
    if (backup?.password !== undefined) return;
    const value = newPassword(PASSWORD_SECRET);
    await this.context.queue.commit((state) => ensureDefaultPassword(state, value, commandContext()));
  }

  /** Generates the default password and creates the repository, if they are needed. */
  async #prepareRepository(record: VolumeBackup, readiness: ReadyBackup): Promise<Target> {
    const { queue } = this.context;
    const { restic } = this.#input;
    await this.#storeDefaultPassword(readiness.volume);
    const target = this.#targetOf(readiness);
    const creation = repositoryCreation(record, target.repositoryAsWritten);
    if (creation === "none") return target;
    if (creation === "if_mounted") await this.#checkOtherBackupsExist(readiness, target.repositoryAsWritten);
    const nodes = nodesAroundTasks(queue.state, [{ nodeId: readiness.node.id }]);
    return { ...target, isNew: (await restic.createRepository(target, nodes)) === true };
  }

  /**
   * Checks a folder on a node or an SFTP server to which other volumes were backed up. Rejects with `conflict` if the repository of the
   * newest such backup is missing. The backup disk is then probably not mounted, and a new repository would fill the
   * disk that holds the mount point.
   */
  async #checkOtherBackupsExist({ volume, ...location }: ReadyBackup, repositoryText: string): Promise<void> {
    const { state } = this.context.queue;
    const [newest] = [...state.volumeBackup.values()]
      .filter(({ id, usedSettings }) => usedSettings?.repository === repositoryText && state.volume.has(id))
      .sort((a, b) => (b.lastBackup?.atMs ?? 0) - (a.lastBackup?.atMs ?? 0));
    const other = state.volume.get(newest?.id ?? "");
    if (!["node", "sftp"].includes(location.repository.kind) || other === undefined) return;
    // This volume's own secrets are enough, because restic finds a repository missing before it tries the password.
    const list = async (): Promise<unknown> =>
      await this.#input.restic.listSnapshots({
        ...this.#targetOf({ ...location, volume }),
        sourceVolumeName: other.name,
      });
    if (!isRepositoryMissing(await list().then(() => "", reasonOf))) return;
    throw new DavitError(
      "conflict",
      `${repositoryText} no longer has the backups of ${other.name}, so its disk may not be mounted. To make a new repository there anyway: \`davit volume backup ${volume.name} --force\``,
    );
  }

  /**
   * Claims a repository before the volume's first backup to it. Rejects with `conflict` if the repository holds backups
   * of another volume with the same name. Returns the repository's complete backups, or undefined if the repository was
   * already claimed and still has the last backup.
   */
  async #claimRepository({ id, name }: Volume, target: Target): Promise<readonly Snapshot[] | undefined> {
    const { queue } = this.context;
    const { repositoryAsWritten: repository } = target;
    const record = backupRecordOf(queue.state, id);
    if (record.usedSettings?.repository === repository && ownsRepository(record, repository) && !isLossReported(record))
      return undefined;
    const snapshots = target.isNew === true ? [] : await this.#input.restic.listSnapshots(target, { withSizes: true });
    const complete = snapshots.filter(({ isIncomplete }) => isIncomplete !== true);
    const refusal = checkForeignBackups(record, { volume: name, repository }, complete);
    if (refusal !== undefined) throw new DavitError("conflict", refusal, { kind: "earlier_backups" });
    await queue.commit(claimRepository(id, repository, complete.at(-1)?.id));
    return complete;
  }

  /**
   * Returns the repository to read from. After a configuration change there may be two candidates; the first one that
   * has backups is used.
   */
  async #findTargetToRead(readiness: ReadyBackup, source?: BackupSource): Promise<Target> {
    if (source?.isOfCluster === true) return this.#clusterTarget(source, readiness);
    if (source !== undefined) return this.#sourceTarget(source, readiness, readiness.volume.id);
    const { queue, worldOf } = this.context;
    const volume = queue.state.volume.get(readiness.volume.id) ?? readiness.volume;
    const candidates = readableRepositoryCandidates(
      worldOf(queue.state),
      backupRecordOf(queue.state, volume.id),
      readiness.node.id,
      volume,
    );
    if (candidates.length === 1) return this.#targetOf(readiness);
    const reasons: string[] = [];
    for (const { name, readiness: candidate } of candidates) {
      try {
        if (candidate.kind !== "proceed") throw new Error(candidate.reason);
        const target = this.#targetOf(candidate);
        if ((await this.#input.restic.listSnapshots(target)).length > 0) return target;
        reasons.push(`${name}: it has no backups`);
      } catch (error) {
        reasons.push(`${name}: ${reasonOf(error)}`);
      }
    }
    throw new DavitError("unavailable", reasons.join("; "));
  }

  #clusterTarget({ repository, volume: name }: BackupSource, { node, volume }: ReadyBackup): Target {
    const { state } = this.context.queue;
    const backup = clusterBackupOf(state);
    if (backup?.repository !== repository)
      throw new DavitError("conflict", `the cluster is no longer backed up to ${repository}`);
    return { ...clusterTargetOf({ ...this.#input, state }, backup, node, name), volumeId: volume.id };
  }

  #targetOf(readiness: ReadyBackup, state = this.context.queue.state): Target {
    return volumeTargetOf({ state, decrypt: this.#input.decrypt }, readiness);
  }

  #sourceTarget(
    source: BackupSource,
    location: Omit<ReadyBackup, "volume">,
    volumeId: string,
    state = this.context.queue.state,
  ): Target {
    return sourceTargetOf({ state, decrypt: this.#input.decrypt }, source, location, volumeId);
  }
}

/** If the last backup has failed its trial restore, it may lack a change that a file's times do not show. */
function hasFailedVerification({ lastBackup, lastFailures }: VolumeBackup): boolean {
  return lastBackup !== undefined && (lastFailures?.verify?.atMs ?? -Infinity) >= lastBackup.atMs;
}

/** Returns a note if other nodes have separate data of the volume, as they do for a global service. */
function otherNodesNote(state: State, { volume, node }: ReadyBackup): readonly string[] {
  const otherNodeIds = nodesWith(pinOf(state, volume.id), "current").filter((id) => id !== node.id);
  const names = otherNodeIds.map((id) => nodeName(state, id)).join(", ");
  return names === "" ? [] : [`the backup has only the data on ${node.name}, not the separate data on ${names}`];
}

/** Returns a note if the backup may be lost together with the volume. */
function sameNodeNote({ node, repository, repositoryNode, sftpNode }: Target): readonly string[] {
  const isOnOwnNode = repository.kind === "directory" || (repositoryNode ?? sftpNode)?.id === node.id;
  return isOnOwnNode
    ? [
        `the backup is in a folder of ${node.name}, like the volume: unless that is a mounted share, both are lost with that node`,
      ]
    : [];
}

/** The unit depends on the backup's size, so that a small backup does not look empty. */
function describeNewData({ addedBytes, bytes }: { readonly addedBytes: number; readonly bytes: number }): string {
  const [unitBytes, unit] = bytes >= 1_048_576 ? [1_048_576, "MiB"] : bytes >= 1_024 ? [1_024, "KiB"] : [1, "B"];
  const format = (amount: number): string => `${(amount / unitBytes).toFixed(unitBytes === 1 ? 0 : 1)} ${unit}`;
  // restic's own metadata counts as added, and can exceed a small volume.
  return `${format(Math.min(addedBytes, bytes))} of ${format(bytes)} were new`;
}

function unreadableError({ kind, reason }: Exclude<BackupReadiness, { kind: "proceed" }>): DavitError {
  const hint = "try again when that node answers: `davit node ls`";
  return new DavitError("unavailable", `the repository cannot be read: ${reason}`, kind === "wait" ? { hint } : {});
}

function slotsOfBackup(state: State, readiness: BackupReadiness, run?: BackupRun): readonly Slot[] {
  if (readiness.kind !== "proceed") return [];
  const kind = run?.kind === "restore" ? "restores" : "backups";
  const { volume, node, repositoryNode } = readiness;
  const slots = slotsFor(state, kind, volume.stack, [node, repositoryNode]);
  return run?.kind === "backup" ? [...slots, readerSlotOf(volume, node.name)] : slots;
}

/** A free slot goes to a restore first, and then to the run that has waited longest. */
function compareRuns(a: BackupRun, b: BackupRun): number {
  return Number(b.kind === "restore") - Number(a.kind === "restore") || a.requestedAtMs - b.requestedAtMs;
}
