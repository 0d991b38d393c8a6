// Creates, lists, restores and verifies volume backups with restic. Old backups are removed only after a complete
// backup. The snapshot of a failed backup is tagged as incomplete, so that the retention policy never keeps it in place
// of a complete one.

import { preferCrashConsistent } from "#core/backups/consistency.ts";
import type { BackupMeasures } from "#core/backups/data-loss.ts";
import { foreignSnapshotWarning, newestForeignSnapshot, seenSnapshotIds } from "#core/backups/foreign-snapshots.ts";
import { recentBackups } from "#core/backups/recent-backups.ts";
import {
  emptyVolumeErrorMessage,
  failedSnapshotIds,
  isSameSnapshot,
  isWrongPassword,
  NO_REPOSITORY_PATTERN,
  WRONG_PASSWORD_ADVICE,
} from "#core/backups/volume-backups.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { Node } from "#core/model/records.ts";
import type { BackupStorage, Snapshot, SnapshotResult } from "#core/model/volumes/volume-backup.ts";
import type { Retention, SnapshotRequest } from "#core/protocol/backup-calls.ts";
import type { VerifyOptions, VerifyResult } from "#core/protocol/verify-calls.ts";
import { type CreatedSnapshot, createSnapshotOfMoment, type MomentRepository } from "./moment-snapshot.ts";
import type { BackupTarget, RepositoryClient } from "./repository-client.ts";
import { cleanSecrets, legacyPassword, passwordsOf } from "./restic-secrets.ts";
import type { ReadAtOneMoment } from "./shared-moments.ts";

/**
 * Maximum number of snapshots whose size is measured per listing. Each measurement takes a second or more, so the rest
 * are left for later listings.
 */
const MAX_MEASUREMENTS = 12;

type BackupRequest = Omit<SnapshotRequest, "volume"> & {
  /** The retention policy. If it is empty, all snapshots are kept. */
  readonly retentionPolicy: Retention;
  /** Snapshots up to this time are already held, so it does not matter who made them. */
  readonly keepsAllUntilMs?: number | undefined;
  /** Is asked right before old snapshots are removed. Those up to the returned time stay, whatever the policy says. */
  readonly heldUntilMs: (found: BackupMeasures) => number;
  /** Passwords, in Base64, that must open the repository too, because its own can be lost with the cluster. */
  readonly recoveryPasswords?: readonly string[];
  /** Without it, the live files are read. */
  readonly readAtOneMoment?: ReadAtOneMoment | undefined;
};

export type BackupOutcome = Omit<CreatedSnapshot, "readFailure" | "beforeFailure" | "listed"> & {
  /** As the repository has recorded it. */
  readonly consistency?: Snapshot["consistency"];
  /** The IDs of incomplete snapshots that could not yet be tagged as incomplete in the repository. */
  readonly untaggedSnapshotIds?: readonly string[];
  /** The newest snapshots that the repository had when it could last be listed. */
  readonly seenSnapshots?: readonly string[];
  /** Set if somebody else has written to the repository since the last backup. No backup was removed then. */
  readonly foreignSnapshot?: Snapshot;
  /** Set if the request's `recoveryPasswords` open the repository. */
  readonly hasRecoveryPassword?: true;
  readonly storage?: BackupStorage | undefined;
};

export type ResticClient = Pick<RepositoryClient, "requireInstalled" | "readFiles"> & {
  /** Creates the repository unless it exists, in a format that all `nodes` can read. True if it is known to be new. */
  readonly createRepository: (target: BackupTarget, nodes: readonly Node[]) => Promise<boolean | void>;
  /** Rejects if a file could not be read. Old backups are removed only after a success. */
  readonly backUp: (target: BackupTarget, options: BackupRequest) => Promise<BackupOutcome>;
  /** Lists the snapshots, oldest first. */
  readonly listSnapshots: (
    target: BackupTarget,
    options?: { readonly withSizes: boolean },
  ) => Promise<readonly Snapshot[]>;
  /**
   * Restores a snapshot into a temporary staging volume for `volume`. Resolves with the snapshot once the data is
   * on disk. If the disk cannot hold both the snapshot and the volume's current files, these are deleted first,
   * provided that they still have `deletableFingerprint`.
   */
  readonly restore: (
    target: BackupTarget,
    volume: string,
    snapshot: string,
    deletableFingerprint?: string,
  ) => Promise<Snapshot>;
  /** Restores a backup (default: the newest) temporarily, compares it with the volume, and deletes the restored data. */
  readonly verify: (target: BackupTarget, options?: VerifyOptions, snapshot?: string) => Promise<VerifyResult>;
};

/**
 * An opened repository: `run` executes restic operations with a working password, and `notes` holds remarks for the
 * user.
 */
type Repository = MomentRepository & {
  readonly target: BackupTarget;
  readonly notes: readonly string[];
};

export function createResticClient(client: RepositoryClient): ResticClient {
  return {
    requireInstalled: client.requireInstalled,
    readFiles: async function* (target, request) {
      return yield* client.readFiles((await openRepository(client, target)).target, request);
    },
    createRepository: async (target, nodes) => {
      const risk = await client.unsafeFolderReason(target);
      if (risk !== undefined)
        throw new DavitError("conflict", `this folder cannot hold backups: ${risk}. Choose another repository`);
      return await client
        .init((await openRepository(client, target)).target, await client.newestCommonFormat(nodes))
        .catch(rethrowWithAdvice);
    },
    backUp: async (target, { recoveryPasswords = [], ...options }) => {
      const risk = await client.unsafeFolderReason(target);
      const repository = await openRepository(client, target);
      // This comes first, because a backup that fails can leave a snapshot too.
      const failure = await addPasswords(client, repository, recoveryPasswords).catch(reasonOf);
      const created = { ...(await backUp(repository, options)), storage: await client.storageOf(target) };
      const outcome: BackupOutcome =
        failure === undefined
          ? { ...created, hasRecoveryPassword: true }
          : { ...created, notes: [...created.notes, `the recovery key does not open this backup: ${failure}`] };
      return risk === undefined
        ? outcome
        : { ...outcome, warnings: [...outcome.warnings, `choose another repository: ${risk}`] };
    },
    listSnapshots: async (target, options) => {
      const repository = await openRepository(client, target);
      const snapshots = await listSnapshots(repository);
      return options?.withSizes === true ? await withSizes(repository, snapshots) : snapshots;
    },
    restore: async (target, volume, snapshotRef, deletableFingerprint) => {
      const repository = await openRepository(client, target);
      const snapshot = await findSnapshot(repository, snapshotRef);
      await repository.run("restoreSnapshot", { volume, snapshot, deletableFingerprint, offersDeletion: true });
      return snapshot;
    },
    verify: async (target, options, snapshotRef = "latest") => {
      const repository = await openRepository(client, target);
      const snapshot = await findSnapshot(repository, snapshotRef, "verify");
      return await repository.run("verifySnapshot", { ...options, volume: target.sourceVolumeName, snapshot });
    },
  };
}

/** Adds those of the passwords to the repository that do not open it yet. */
async function addPasswords(
  client: RepositoryClient,
  { target, run }: Repository,
  passwords: readonly string[],
): Promise<undefined> {
  for (const password of passwords) {
    const opens =
      target.isNew === true
        ? password === target.secrets["RESTIC_PASSWORD"]
        : await opensWith(client, target, password);
    if (!opens) await run("addPassword", { password });
  }
}

function withPassword(target: BackupTarget, password: string): BackupTarget {
  return { ...target, secrets: { ...target.secrets, RESTIC_PASSWORD: password } };
}

/** Rejects if the repository cannot be read for another reason than the password. */
async function opensWith(client: RepositoryClient, target: BackupTarget, password: string): Promise<boolean> {
  try {
    await client.run(withPassword(target, password), "listSnapshots", {});
    return true;
  } catch (error) {
    if (isWrongPassword(reasonOf(error))) return false;
    throw error;
  }
}

/** Opens a repository with the first of the target's passwords that works, or else with the last one. */
async function openRepository(client: RepositoryClient, target: BackupTarget): Promise<Repository> {
  const cleaned = { ...target, secrets: cleanSecrets(target.secrets) };
  const { candidates, forNewRepository } = passwordsOf(target);
  const open = (password: string): Repository => {
    const isLegacy =
      password === legacyPassword(target.secrets) && password !== (cleaned.secrets["RESTIC_PASSWORD"] ?? "");
    const note =
      "the repository's password includes the carriage return or byte order mark from the secret that holds the password";
    return repositoryWithLockRetry(client, withPassword(cleaned, password), isLegacy ? [note] : []);
  };
  await client.installRestic(target.node);
  try {
    for (const password of candidates.slice(0, -1))
      if (await opensWith(client, cleaned, password)) return open(password);
  } catch (error) {
    if (NO_REPOSITORY_PATTERN.test(reasonOf(error))) return open(forNewRepository);
    throw error;
  }
  return open(candidates.at(-1) ?? forNewRepository);
}

/**
 * Creates a `Repository` for the target. If an operation fails because the repository is locked, `run` removes the
 * locks left by killed restic processes and retries once.
 */
export function repositoryWithLockRetry(
  client: RepositoryClient,
  target: BackupTarget,
  notes: readonly string[],
): Repository {
  const run: Repository["run"] = async (name, input) => {
    try {
      return await client.run(target, name, input);
    } catch (error) {
      if (!reasonOf(error).includes("repository is already locked")) rethrowWithAdvice(error);
      await client.run(target, "unlockRepository", {});
      return await client.run(target, name, input);
    }
  };
  return { target, run, runAfterHook: client.afterHookOf(target), hold: client.momentsOn(target.node), notes };
}

function rethrowWithAdvice(error: unknown): never {
  if (!isWrongPassword(reasonOf(error))) throw error;
  const code = error instanceof DavitError ? error.code : "unavailable";
  throw new DavitError(code, `${reasonOf(error)}. ${WRONG_PASSWORD_ADVICE}`, { cause: error });
}

async function backUp(
  repository: Repository,
  { retentionPolicy, keepsAllUntilMs, heldUntilMs, readAtOneMoment, ...options }: BackupRequest,
): Promise<BackupOutcome> {
  const { sourceVolumeName, node } = repository.target;
  const request = { ...options, volume: sourceVolumeName };
  const { readFailure, beforeFailure, listed, ...result }: CreatedSnapshot = await (readAtOneMoment === undefined
    ? repository.run("createSnapshot", request)
    : createSnapshotOfMoment(repository, request, readAtOneMoment));
  const { snapshot } = result;
  // Check for an empty volume again: it may have been emptied after the agent checked.
  const isEmpty = request.refuseIfEmpty && result.bytes === 0;
  if (readFailure !== undefined || beforeFailure !== undefined || isEmpty) {
    const markingError = await repository.run("markSnapshotIncomplete", { snapshot }).then(
      () => "",
      (error: unknown) => `; the incomplete snapshot ${snapshot} could not be marked as such: ${reasonOf(error)}`,
    );
    if (beforeFailure !== undefined)
      throw new DavitError(
        "unavailable",
        `${beforeFailure}. The files were saved as an incomplete backup, and no old backup was removed. If that command may fail, add '|| true' to it${markingError}`,
      );
    if (readFailure === undefined)
      throw new DavitError("conflict", `${emptyVolumeErrorMessage(sourceVolumeName)}${markingError}`, {
        kind: "backup_refused",
      });
    const failure = `cannot read these files on ${node.name}: ${readFailure}. Repair or delete them; no old backup was removed`;
    throw new DavitError("unavailable", `${failure}${markingError}`);
  }
  const {
    pauseReason,
    snapshots = [],
    ...review
  } = await reviewRepository(repository, result, keepsAllUntilMs, listed);
  const untilMs = pauseReason === undefined ? heldUntilMs(result) : Infinity;
  const retention = untilMs === Infinity ? {} : retentionPolicy;
  const exempt = { heldUntilMs: untilMs, recent: recentBackups(snapshots, snapshot) };
  const { warnings, untaggedSnapshotIds } = await removeOldBackups(repository, snapshot, retention, exempt);
  return {
    ...result,
    ...review,
    consistency: snapshots.find(({ id }) => isSameSnapshot(id, snapshot))?.consistency,
    untaggedSnapshotIds,
    warnings: [...result.warnings, ...(pauseReason === undefined ? [] : [pauseReason]), ...warnings],
    notes: [...result.notes, ...repository.notes],
  };
}

/** Looks for the snapshots of somebody else. `pauseReason` is set if no old backup may be removed. Never rejects. */
async function reviewRepository(
  repository: Repository,
  { snapshot, earlierSnapshots = [] }: Pick<SnapshotResult, "snapshot" | "earlierSnapshots">,
  keepsAllUntilMs: number | undefined,
  listed: readonly Snapshot[] | undefined,
): Promise<
  Pick<BackupOutcome, "seenSnapshots" | "foreignSnapshot"> & {
    readonly pauseReason?: string;
    readonly snapshots?: readonly Snapshot[];
  }
> {
  const { lastBackup } = repository.target;
  const seenBefore = lastBackup === undefined ? [] : (lastBackup.seenSnapshots ?? [lastBackup.snapshot]);
  try {
    const snapshots = await listSnapshots(repository, listed);
    // The node also knows the snapshots of which a killed coordinator has never heard.
    const ids = [snapshot, ...earlierSnapshots, ...seenBefore, ...(lastBackup ? [lastBackup.snapshot] : [])];
    const foreignSnapshot = newestForeignSnapshot(snapshots, { ids, lastAtMs: lastBackup?.atMs, keepsAllUntilMs });
    const foreign = foreignSnapshot && { foreignSnapshot, pauseReason: foreignSnapshotWarning(foreignSnapshot) };
    return { snapshots, seenSnapshots: seenSnapshotIds(snapshots), ...foreign };
  } catch (error) {
    const pauseReason = `old backups were not removed, because they cannot be listed: ${reasonOf(error)}`;
    // The new snapshot does not count as seen, so the next backup makes up for this review.
    return { seenSnapshots: seenBefore, pauseReason };
  }
}

/**
 * Applies the retention policy. First tags the snapshots of earlier failed backups as incomplete, so that they are not
 * retained in place of complete ones. `failedBackups.span` is the period in which backups have failed since the last
 * complete snapshot.
 */
async function removeOldBackups(
  repository: Repository,
  newSnapshot: string,
  retention: Retention,
  exempt: ExemptBackups,
): Promise<{ readonly warnings: readonly string[]; readonly untaggedSnapshotIds: readonly string[] }> {
  const { target, run } = repository;
  const { failedBackups = { untaggedSnapshotIds: [] } } = target;
  const untaggedSnapshotIds = new Set(failedBackups.untaggedSnapshotIds);
  const hasRetention = Object.keys(retention).length > 0;
  try {
    if (failedBackups.span !== undefined || untaggedSnapshotIds.size > 0) {
      const stored = await run("listSnapshots", {});
      const failedIds = failedSnapshotIds(stored, failedBackups);
      untaggedSnapshotIds.clear();
      for (const { id, isIncomplete } of stored)
        if (failedIds.includes(id) && id !== newSnapshot && isIncomplete !== true) untaggedSnapshotIds.add(id);
    }
    for (const snapshot of untaggedSnapshotIds) {
      await run("markSnapshotIncomplete", { snapshot });
      untaggedSnapshotIds.delete(snapshot);
    }
    if (hasRetention) await applyRetention(repository, retention, exempt);
    return { warnings: [], untaggedSnapshotIds: [] };
  } catch (error) {
    const reason = reasonOf(error);
    const remedy = reason.includes("locked")
      ? ". If the process that holds the lock has ended, davit removes the lock after 30 minutes"
      : "";
    return {
      warnings: hasRetention ? [`old backups were not removed: ${reason}${remedy}`] : [],
      untaggedSnapshotIds: [...untaggedSnapshotIds],
    };
  }
}

/** The backups that stay, whatever the policy says. */
type ExemptBackups = { readonly heldUntilMs: number; readonly recent: readonly Snapshot[] };

async function applyRetention(
  { run }: Repository,
  keep: Retention,
  { heldUntilMs, recent }: ExemptBackups,
): Promise<void> {
  if (Object.values(keep).every((count) => count === 0)) return;
  const expired = await run("listExpiredSnapshots", { keep });
  // A snapshot gets another ID when it is tagged, but keeps its time.
  const recentTimes = new Set(recent.map(({ atMs }) => atMs));
  const snapshots = expired.filter(({ atMs }) => atMs > heldUntilMs && !recentTimes.has(atMs)).map(({ id }) => id);
  if (snapshots.length > 0) await run("removeSnapshots", { snapshots });
}

/**
 * Lists the snapshots. Those of failed backups are marked as incomplete, even if they are not tagged in the repository
 * yet.
 */
async function listSnapshots({ target, run }: Repository, listed?: readonly Snapshot[]): Promise<readonly Snapshot[]> {
  const stored = listed ?? (await run("listSnapshots", {}));
  const failedIds = failedSnapshotIds(stored, target.failedBackups ?? { untaggedSnapshotIds: [] });
  return stored.map((snapshot) => (failedIds.includes(snapshot.id) ? { ...snapshot, isIncomplete: true } : snapshot));
}

/** Measures the newest snapshots whose size is unknown. If a measurement fails, the size stays undefined. */
export async function withSizes(
  { run }: Pick<Repository, "run">,
  snapshots: readonly Snapshot[],
): Promise<readonly Snapshot[]> {
  const sizes = new Map<string, number | undefined>();
  for (const { id } of snapshots.filter(({ bytes }) => bytes === undefined).slice(-MAX_MEASUREMENTS))
    sizes.set(id, await run("measureSnapshot", { snapshot: id }).catch(() => undefined));
  return snapshots.map((snapshot) => {
    const bytes = sizes.get(snapshot.id);
    return bytes === undefined ? snapshot : { ...snapshot, bytes };
  });
}

/** Finds a snapshot by its ID, or the newest complete one for "latest". */
async function findSnapshot(
  repository: Repository,
  snapshotRef: string,
  purpose: "restore" | "verify" = "restore",
): Promise<Snapshot> {
  const { sourceVolumeName } = repository.target;
  const snapshots = await listSnapshots(repository);
  const matches = snapshots.filter(({ id, isIncomplete }) =>
    snapshotRef === "latest" ? !isIncomplete : isSameSnapshot(id, snapshotRef),
  );
  if (snapshotRef !== "latest" && matches.length > 1)
    throw new DavitError(
      "invalid_input",
      `the IDs of ${matches.length} backups start with ${snapshotRef}: write the whole ID`,
    );
  const newest = matches.at(-1);
  const last = newest && snapshotRef === "latest" && lastBackupOf(repository.target, newest, snapshots, purpose);
  const chosen = last ? soundBackupUpTo(last, snapshots) : newest;
  const [snapshot] = await withSizes(repository, chosen === undefined ? [] : [chosen]);
  if (snapshot !== undefined) return snapshot;
  if (snapshots.length === 0) throw new DavitError("not_found", `the repository has no backup of ${sourceVolumeName}`);
  throw new DavitError(
    "not_found",
    snapshotRef === "latest"
      ? `each backup is marked as incomplete, because a file could not be read or another step failed. To restore one anyway: \`davit volume restore ${sourceVolumeName} --snapshot ${snapshots.at(-1)?.id}\``
      : `the repository has no backup ${snapshotRef} of ${sourceVolumeName}: see \`davit volume snapshots ${sourceVolumeName}\``,
  );
}

function soundBackupUpTo(last: Snapshot, snapshots: readonly Snapshot[]): Snapshot {
  const { chosen, newerLive } = preferCrashConsistent(snapshots.slice(0, snapshots.indexOf(last) + 1));
  return newerLive === last ? (chosen ?? last) : last;
}

/**
 * Returns the snapshot that "latest" means. Throws `not_found` if the repository has lost the last backup, for example
 * because its disk has gone back to an earlier state, or if that backup went to another repository. Neither an older
 * backup nor that of another cluster must pass for the last one.
 */
function lastBackupOf(
  { lastBackup, sourceVolumeName }: BackupTarget,
  newest: Snapshot,
  snapshots: readonly Snapshot[],
  purpose: "restore" | "verify",
): Snapshot {
  if (lastBackup === undefined || isSameSnapshot(newest.id, lastBackup.snapshot)) return newest;
  const own = snapshots.find(({ id }) => isSameSnapshot(id, lastBackup.snapshot));
  if (lastBackup.mayBeOutdated === true && (own !== undefined || newest.atMs > lastBackup.atMs)) return newest;
  if (own !== undefined && (purpose === "verify" || own.atMs >= newest.atMs)) return own;
  if (own !== undefined)
    throw new DavitError(
      "conflict",
      `the repository's newest backup, ${newest.id}, is not the last one that davit made of this volume, so it may be from another cluster. To restore the volume's own: \`davit volume restore ${sourceVolumeName} --snapshot ${own.id}\`. To restore the other one, name it with --snapshot`,
    );
  const { otherRepository } = lastBackup;
  if (otherRepository !== undefined)
    throw new DavitError(
      "not_found",
      `the last backup, ${lastBackup.snapshot}, is in ${otherRepository}. To restore it: \`davit volume restore ${sourceVolumeName} --from ${otherRepository}\`. To restore an older one from the present repository: \`davit volume restore ${sourceVolumeName} --snapshot ${newest.id}\``,
    );
  throw new DavitError(
    "not_found",
    `the last backup, ${lastBackup.snapshot}, is gone from the repository. Make a new backup if the volume has its data. To restore the newest one that is left${newest.atMs > lastBackup.atMs ? ", which may be from another cluster" : ""}: \`davit volume restore ${sourceVolumeName} --snapshot ${newest.id}\``,
  );
}
