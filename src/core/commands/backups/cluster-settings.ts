// Defines the commands that set, end and request the backups of the whole cluster. Pure.

import { type ClusterData, clusterDataOf, lastingServices, namesOf, stackOf } from "../../backups/cluster/data.ts";
import { clusterBackupOf } from "../../backups/cluster/entries.ts";
import { LEFT_OUT } from "../../backups/cluster/left-out.ts";
import { closestMatch } from "../../base/closest-match.ts";
import { DavitError, reasonOf } from "../../base/errors.ts";
import { isRehearsal, REHEARSAL_REASON } from "../../facts/cluster/rebuild.ts";
import { clusterOf, putCluster } from "../../facts/nodes/nodes.ts";
import { isWithin } from "../../facts/volumes/host-folders.ts";
import { plainPath } from "../../facts/volumes/local-data.ts";
import { type ClusterBackup, DEFAULT_SCHEDULE, type RepositorySettings } from "../../model/cluster/cluster-backup.ts";
import type { EventDraft } from "../../model/records.ts";
import type { JobSchedule } from "../../model/services/job.ts";
import { parseRepository, REPOSITORY_FORMS, S3_KEY_VARIABLES } from "../../model/volumes/backup-repository.ts";
import { SSH_KEY_VARIABLE } from "../../model/volumes/volume-backup.ts";
import type { State } from "../../model/world.ts";
import { type Command, type CommandContext, type CommandOutcome, eventOf, outcomeOf } from "../base/command.ts";

const PREFIX = "cannot back up the cluster";

/** What a request leaves out stays as it is. */
export type BackupChange = Partial<RepositorySettings> & {
  readonly schedule?: JobSchedule | undefined;
  readonly include?: readonly string[] | undefined;
  readonly exclude?: readonly string[] | undefined;
};

export function saveBackup<Result>(
  state: State,
  backup: ClusterBackup,
  result: Result,
  events: readonly EventDraft[] = [],
): CommandOutcome<Result> {
  return outcomeOf(result, [putCluster({ ...clusterOf(state), backup })], events);
}

export function backupEvent(state: State, type: string, message: string): EventDraft {
  return eventOf(`cluster.${type}`, clusterOf(state), message);
}

function requireBackup(state: State): ClusterBackup {
  const backup = clusterBackupOf(state);
  if (backup !== undefined) return backup;
  throw new DavitError("not_found", "the cluster has no repository for its backups", {
    hint: "name one: `davit backup --to REPOSITORY`. To save only the coordinator's state: `davit backup FILE`",
  });
}

function checkIsNoRehearsal(state: State): void {
  if (isRehearsal(state)) throw new DavitError("conflict", `${PREFIX}: ${REHEARSAL_REASON}`);
}

/** Throws `invalid_input` unless the repository is valid and has the login that it needs. */
export function checkRepositorySettings({ repository, login }: RepositorySettings): void {
  const { kind } = parseRepository(repository) ?? {};
  if (kind === undefined)
    throw new DavitError("invalid_input", `'${repository}' is not a valid backup repository`, {
      hint: `write one of ${REPOSITORY_FORMS}`,
    });
  if (kind === "sftp" && login[SSH_KEY_VARIABLE] === undefined)
    throw new DavitError("invalid_input", `${repository} needs a login`, {
      hint: "name a private SSH key that opens the account: --key-file FILE",
    });
  if (kind === "s3" && S3_KEY_VARIABLES.some((variable) => login[variable] === undefined))
    throw new DavitError("invalid_input", `${repository} needs a login`, {
      hint: `set the variables ${S3_KEY_VARIABLES.join(" and ")}`,
    });
}

/** Returns the record after a change, without a new run. A login never goes to another repository. */
export function changedBackup(state: State, change: BackupChange, context: CommandContext): ClusterBackup {
  checkIsNoRehearsal(state);
  const { isOff: _isOff, ...before } = clusterOf(state).backup ?? {};
  const earlier: Partial<ClusterBackup> = before;
  const { included = [], excluded = [], schedule = DEFAULT_SCHEDULE } = earlier;
  const [include, exclude] = [change.include, change.exclude].map((names = []) => names.map(plainName));
  // Without a repository, a user can only say which data needs no backup, and take that back.
  const staysOff =
    (change.repository ?? change.login ?? change.schedule ?? clusterBackupOf(state)) === undefined &&
    (change.include ?? change.exclude) !== undefined &&
    (include ?? []).every((name) => excluded.includes(name));
  const repository = change.repository ?? (staysOff ? (earlier.repository ?? "") : requireBackup(state).repository);
  const fresh = { login: {}, verification: { atMs: context.nowMs }, stacks: [], images: [] };
  const next: ClusterBackup = {
    ...fresh,
    ...(earlier.repository === repository && earlier),
    repository,
    ...(change.login && { login: change.login }),
    schedule: change.schedule ?? schedule,
    included: withNames(included, include, exclude),
    excluded: withNames(excluded, exclude, include),
    ...(staysOff && { isOff: true }),
  };
  if (!staysOff) checkRepositorySettings(next);
  checkSchedule(next, context);
  checkNames(state, next, { include, exclude }, [...included, ...excluded]);
  return next;
}

function plainName(name: string): string {
  return name.startsWith("/") ? plainPath(name) : name;
}

function withNames(
  names: readonly string[],
  added: readonly string[] = [],
  removed: readonly string[] = [],
): readonly string[] {
  return [...new Set([...names.filter((name) => !removed.includes(name)), ...added])].sort();
}

/** Throws `invalid_input` if a name would have no effect. */
function checkNames(
  state: State,
  next: ClusterBackup,
  { include = [], exclude = [] }: Pick<BackupChange, "include" | "exclude">,
  earlierNames: readonly string[],
): void {
  const data = clusterDataOf(state, next);
  const isInSavedFolder = ({ source, nodeId }: ClusterData): boolean =>
    data.some((one) => one.leftOut === undefined && one.nodeId === nodeId && isWithin(source, one.source));
  // Folders inside another one are listed only if that is left out.
  const all = clusterDataOf(state, { ...next, included: [], excluded: data.map(({ stack }) => stack) });
  const known = [
    ...earlierNames,
    ...lastingServices(state).map(stackOf),
    ...all.flatMap((one) => [one.stack, ...namesOf(one)]),
  ];
  const refuse = (reason: string, hint?: string): never => {
    throw new DavitError("invalid_input", `${PREFIX}: ${reason}`, { hint });
  };
  for (const name of [...include, ...exclude]) {
    if (include.includes(name) && exclude.includes(name)) refuse(`${name} is both included and excluded`);
    const similar = closestMatch(name, known);
    if (!known.includes(name))
      refuse(
        `there is no stack, volume or folder '${name}'`,
        similar === undefined
          ? "name a stack, a volume, a mounted path of a host, or SERVICE:PATH for an image's volume"
          : `did you mean ${similar}?`,
      );
    const { leftOut } = data.find((one) => namesOf(one).includes(name)) ?? {};
    if (include.includes(name) && leftOut !== undefined)
      refuse(`${name} cannot be included: ${LEFT_OUT[leftOut].reason}`, "keep a copy of it in another way");
    if (exclude.includes(name) && name.startsWith("/") && all.some((one) => one.name === name && isInSavedFolder(one)))
      refuse(`${name} is inside another folder that is backed up`, "exclude that folder instead");
  }
}

export function changeBackup(change: BackupChange): Command<ClusterBackup> {
  return (state, context) => {
    const backup = changedBackup(state, change, context);
    const message =
      backup.isOff === true
        ? `this data needs no backup: ${backup.excluded.join(", ") || "none"}`
        : `the cluster is backed up to ${backup.repository}, with the schedule ${backup.schedule.cron}`;
    return saveBackup(state, backup, backup, [backupEvent(state, "backup_set", message)]);
  };
}

/** A request always gets a new run, because the active one may have read the files before the user's last writes. */
export function requestBackup(isForced: boolean): Command<ClusterBackup> {
  return (state, { nowMs, newId }) => {
    checkIsNoRehearsal(state);
    const run = { id: newId(), requestedAtMs: nowMs, finishedStacks: [], ...(isForced && { isForced }) };
    const current = requireBackup(state);
    const { failure, next: { part = 1 } = {} } = current.verification;
    // A user who has removed the cause need not wait a day for the next check.
    const again = failure !== undefined && { next: { part, triedAtMs: 0, unfinished: 0 } };
    const backup = { ...current, run, verification: { ...current.verification, ...again } };
    return saveBackup(state, backup, backup);
  };
}

export function endBackups(): Command<ClusterBackup> {
  return (state) => {
    const { run: _run, nextRun: _nextRun, ...backup } = requireBackup(state);
    const event = backupEvent(state, "backup_ended", `the cluster is no longer backed up to ${backup.repository}`);
    return saveBackup(state, { ...backup, login: {}, isOff: true }, backup, [event]);
  };
}

function checkSchedule({ schedule }: ClusterBackup, { nextRunTime, nowMs }: CommandContext): void {
  let reason = `the schedule '${schedule.cron}' names no future time`;
  try {
    if (nextRunTime(schedule, nowMs) !== undefined) return;
  } catch (error) {
    reason = reasonOf(error);
  }
  throw new DavitError("invalid_input", `${PREFIX}: ${reason}`, {
    hint: 'write "0 3 * * *" for every day at 03:00 UTC',
  });
}
