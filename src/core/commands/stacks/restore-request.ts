// Defines the command that gives a stack the data of a backup: one of its own, or one of another stack. It only checks
// and records the request. From there on a restore is a rollback of data that leaves the code alone. Pure.

import { clusterBackupOf } from "../../backups/cluster/entries.ts";
import { type StackSnapshot, stackSnapshotsOf } from "../../backups/cluster/stack-snapshots.ts";
import { preferCrashConsistent } from "../../backups/consistency.ts";
import { isSameSnapshot } from "../../backups/volume-backups.ts";
import { DavitError } from "../../base/errors.ts";
import { formatUtcMinute } from "../../base/format-time.ts";
import { dataRollbackOf, isUnfinished, restoreCommandOf } from "../../facts/cluster/data-rollbacks.ts";
import { currentHistoryOf } from "../../facts/stacks/deployment-history.ts";
import type { ClusterBackup, ListedSnapshot } from "../../model/cluster/cluster-backup.ts";
import type { DataRollback } from "../../model/cluster/data-rollback.ts";
import type { State, World } from "../../model/world.ts";
import { type Command, eventOf, outcomeOf, unchanged } from "../base/command.ts";
import { checkMayFollow } from "./data-rollback-backup.ts";
import { newRollback, stayingDangers } from "./data-rollback-request.ts";
import { findObstacle, putRollback } from "./data-rollback-stages.ts";
import { restoredCodeOf, type RestoredCode } from "./restore-code.ts";
import { chooseRestoredData } from "./restore-data.ts";

export type RestoreRequest = {
  readonly stack: string;
  /** The stack whose backup it gets. */
  readonly from: string;
  readonly snapshot?: string | undefined;
  readonly listing: readonly ListedSnapshot[];
  readonly isAdmin: boolean;
  /** Set if the request itself allows that some data stays as it is. Otherwise that is a danger. */
  readonly allowsStaying: boolean;
  readonly worldOf: (state: State) => World;
};

export type RestoreResult = {
  readonly rollback: DataRollback;
  /** Set if an earlier request is still doing the same. */
  readonly isRepeated: boolean;
  /** The sentences that a user must read before agreeing. */
  readonly notes: readonly string[];
  readonly warnings: readonly string[];
  readonly staying: readonly string[];
};

export function requestRestore(request: RestoreRequest): Command<RestoreResult> {
  return (state, context) => {
    const { stack, from, isAdmin, worldOf } = request;
    const [deployment] = [requireDeployment(state, stack), requireDeployment(state, from)];
    const setting = requireClusterBackup(state, from);
    const choice = chooseSnapshot(stackSnapshotsOf(state, setting, request.listing, from), request);
    const snapshot = choice.chosen;
    const earlier = dataRollbackOf(state, stack);
    // A newer backup may have ended since the first request.
    const meansEarlier =
      earlier?.backupId === snapshot.id || (request.snapshot === undefined && earlier?.stage !== "starting");
    const isSame = earlier?.restore?.from === from && meansEarlier;
    if (isSame && isUnfinished(earlier))
      return unchanged({ rollback: earlier, isRepeated: true, notes: [], warnings: [], staying: [] });
    if (earlier !== undefined) checkMayFollow(earlier, "cannot begin a restore");
    const data = chooseRestoredData(state, { stack, from, setting, snapshot, isAdmin });
    if (data.items.length === 0)
      throw refusal(
        stack,
        ["none of its data would change", ...data.staying, ...data.warnings].join("; "),
        `see what the backups have: \`davit stack snapshots ${from}\``,
      );
    const code = restoredCodeOf(state, stack, from, snapshot);
    const restore = { from, migrations: code.migrations.map(({ id }) => id) };
    const goal = {
      stack,
      restore,
      backupId: snapshot.id,
      backupAtMs: snapshot.atMs,
      returnsTo: deployment,
      deployment,
    };
    const rollback = newRollback(goal, data, context);
    const obstacle = findObstacle(worldOf(state), rollback);
    if (obstacle !== undefined)
      throw refusal(stack, obstacle.reason, "nothing was changed. See `davit status`, and then try again");
    const notes = [...describeCode(code), ...describeCopy(request)];
    const warnings = [...describeLiveness(request, choice), ...data.warnings];
    const message = `${stack} gets the data of ${from} from ${formatUtcMinute(snapshot.atMs)}, backup ${snapshot.id}`;
    const outcome = outcomeOf(
      { rollback, isRepeated: false, notes, warnings, staying: data.staying },
      putRollback(state, rollback),
      [eventOf("stack.restore_requested", { id: stack, name: stack }, message)],
    );
    return { ...outcome, dangers: stayingDangers(request, data) };
  };
}

function refusal(stack: string, reason: string, hint: string): DavitError {
  return new DavitError("conflict", `cannot restore ${stack}: ${reason}`, { hint });
}

/** Returns the number of the stack's newest deployment. */
function requireDeployment(state: State, stack: string): number {
  const newest = currentHistoryOf(state, stack).at(-1);
  if (newest !== undefined) return newest.number;
  throw new DavitError("not_found", `there is no stack '${stack}'`, {
    hint: "list the stacks: `davit stack ls`. A stack that was removed must be deployed again first",
  });
}

export function requireClusterBackup(state: State, stack: string): ClusterBackup {
  const setting = clusterBackupOf(state);
  if (setting !== undefined) return setting;
  requireDeployment(state, stack);
  throw new DavitError("conflict", `${stack} has no backups as a whole, because the cluster is not backed up`, {
    hint: "`davit backup --to PLACE` begins them. `davit volume snapshots VOLUME` lists a volume's own backups",
  });
}

type Choice = { readonly chosen: StackSnapshot; readonly newerLive?: StackSnapshot };

function chooseSnapshot(snapshots: readonly StackSnapshot[], { from, snapshot = "latest" }: RestoreRequest): Choice {
  const { chosen, newerLive } = preferCrashConsistent(snapshots);
  if (chosen === undefined)
    throw new DavitError("not_found", `${from} has no backup yet`, { hint: "`davit backup` makes one" });
  if (snapshot === "latest") return { chosen, ...(newerLive && { newerLive }) };
  const [found, other] = snapshots.filter(({ parts }) => parts.some(({ id }) => isSameSnapshot(id, snapshot)));
  if (found !== undefined && other === undefined) return { chosen: found };
  const hint = `list them: \`davit stack snapshots ${from}\``;
  throw found === undefined
    ? new DavitError("not_found", `${from} has no backup ${snapshot}`, { hint })
    : new DavitError("invalid_input", `several backups of ${from} begin with ${snapshot}`, { hint });
}

function describeLiveness({ stack, from }: RestoreRequest, { chosen, newerLive }: Choice): readonly string[] {
  const risk = ({ live }: StackSnapshot): string =>
    `has read ${live.join(", ")} live, so a database in it may be damaged`;
  const own = chosen.live.length > 0 ? [`this backup ${risk(chosen)}`] : chosen.warnings;
  if (newerLive === undefined) return own;
  const command = restoreCommandOf(stack, from, newerLive.id);
  return [
    ...own,
    `the newest backup, of ${formatUtcMinute(newerLive.atMs)}, ${risk(newerLive)}. To take it anyway: ${command}`,
  ];
}

function describeCode({ otherImages, migrations }: RestoredCode): readonly string[] {
  const names = migrations.map(({ name }) => name).join(", ");
  const again = migrations.length === 0 ? [] : [`These migrations run again: ${names}.`];
  if (otherImages === undefined)
    return ["davit no longer knows which images wrote this data. The code stays as it is.", ...again];
  if (otherImages.length === 0) return again;
  return [`Other images wrote this data: ${otherImages.join(", ")}. The code stays as it is.`, ...again];
}

function describeCopy({ stack, from }: RestoreRequest): readonly string[] {
  if (from === stack) return [];
  return [
    `The copy holds the passwords, customers and queued work of ${from}, so ${stack} stays stopped until \`davit start -p ${stack}\`. Its settings and secrets stay its own.`,
  ];
}
