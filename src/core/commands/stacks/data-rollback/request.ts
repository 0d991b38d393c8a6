// Defines the command that requests a rollback of a stack with its data. It only checks and records the request:
// nothing stops until the backup has arrived. Pure.

import { clusterBackupOf } from "../../../backups/cluster/entries.ts";
import { DavitError } from "../../../base/errors.ts";
import { formatUtcMinute } from "../../../base/format-time.ts";
import { asId } from "../../../base/ids.ts";
import { optionalField } from "../../../base/optional-field.ts";
import { dataRollbackOf, isUnfinished } from "../../../facts/cluster/data-rollbacks.ts";
import { backupToReturnTo, type PlacedBackup, updateBackupsOf } from "../../../facts/cluster/update-backups.ts";
import { currentHistoryOf } from "../../../facts/stacks/deployment-history.ts";
import { plainPath } from "../../../facts/volumes/local-data.ts";
import type { ClusterBackup, StackEntry } from "../../../model/cluster/cluster-backup.ts";
import type { DataRollback } from "../../../model/cluster/data-rollback.ts";
import { stateAfter } from "../../../model/draft-state.ts";
import type { State, World } from "../../../model/world.ts";
import { type Command, eventOf, outcomeOf, unchanged } from "../../base/command.ts";
import { REPLACED_ID_CHARS } from "../../volumes/replaced-data.ts";
import type { DeployResult } from "../deploy-stack.ts";
import { returnWithData } from "../rollback-stack.ts";
import { chooseData, type ChosenData } from "./choose-data.ts";
import { findObstacle, putRollback } from "./stages.ts";

export type DataRollbackRequest = {
  readonly stack: string;
  readonly include: readonly string[];
  /** The backup of the plan to which the user has agreed. */
  readonly backupId?: string | undefined;
  /** Set if the user has agreed that some data stays as it is, or only asks for the plan. */
  readonly allowsStaying: boolean;
  readonly worldOf: (state: State) => World;
};

/** With `isRepeated`, an earlier request is still running or has done the same. */
export type DataRollbackResult = Pick<DeployResult, "steps" | "warnings"> & {
  readonly rollback: DataRollback;
  readonly staying: readonly string[];
  readonly isRepeated: boolean;
};

export function requestDataRollback(request: DataRollbackRequest): Command<DataRollbackResult> {
  return (state, context) => {
    const { stack, worldOf } = request;
    const history = currentHistoryOf(state, stack);
    const [earlier, newest] = [dataRollbackOf(state, stack), history.at(-1)];
    if (newest === undefined)
      throw new DavitError("not_found", `there is no stack '${stack}'`, { hint: "list the stacks: davit stack ls" });
    const isDone = earlier?.stage === "done" && earlier.deployment === newest.number && !backupToReturnTo(history);
    if (earlier !== undefined && (isUnfinished(earlier) || isDone))
      return unchanged({ rollback: earlier, steps: [], warnings: [], staying: [], isRepeated: true });
    const { id: backupId, entry, deployment, setting } = requireBackup(state, request);
    const code = returnWithData(state, context, deployment);
    const choice = { stack, entry, setting, include: checkedFolders(request, entry) };
    const data = chooseData(stateAfter(state, code.changes), choice);
    checkStaying(request, data);
    const id = context.newId();
    const itemId = (): string => `${id.slice(0, REPLACED_ID_CHARS)}${context.newId().slice(REPLACED_ID_CHARS)}`;
    const rollback: DataRollback = {
      id,
      stack,
      stage: "preparing",
      stageSinceMs: context.nowMs,
      backupId,
      backupAtMs: entry.atMs,
      returnsTo: deployment.number,
      deployment: newest.number,
      ...optionalField("createdBy", context.actor),
      ...optionalField("person", context.person),
      items: data.items.map((item) => ({ ...item, id: asId<"volumeTransfer">(itemId()), state: "pending" })),
    };
    const obstacle = findObstacle(worldOf(state), rollback);
    if (obstacle !== undefined)
      throw refusal(stack, obstacle.reason, "nothing was changed. See davit status, and then try again");
    const message = `${stack} returns to deployment ${deployment.number}, and its data to ${formatUtcMinute(entry.atMs)}`;
    const warnings = [...code.result.warnings, ...data.warnings];
    return outcomeOf(
      { rollback, steps: code.result.steps, warnings, staying: data.staying, isRepeated: false },
      [putRollback(state, rollback)],
      [eventOf("stack.data_rollback_requested", { id: stack, name: stack }, message)],
    );
  };
}

function refusal(stack: string, reason: string, hint?: string): DavitError {
  const otherWays = `davit stack rollback ${stack} returns only the code, and davit volume snapshots VOLUME lists the backups that davit volume restore can take`;
  return new DavitError("conflict", `cannot roll back the data of ${stack}: ${reason}`, { hint: hint ?? otherWays });
}

function requireBackup(
  state: State,
  { stack, backupId }: DataRollbackRequest,
): PlacedBackup & { readonly entry: StackEntry; readonly setting: ClusterBackup } {
  const [setting, backup] = [clusterBackupOf(state), backupToReturnTo(currentHistoryOf(state, stack))];
  if (setting === undefined) throw refusal(stack, "only a cluster with davit backup --to has backups before updates");
  if (backup?.entry === undefined || backup.repository !== setting.repository)
    throw refusal(stack, missingBackupReason(state, stack));
  if ((backupId ?? backup.id) !== backup.id)
    throw refusal(stack, "it was updated since the plan was made", "run the command again");
  return { ...backup, entry: backup.entry, setting };
}

function checkedFolders({ stack, include }: DataRollbackRequest, { data }: StackEntry): readonly string[] {
  const paths = include.map(plainPath);
  const unknown = paths.find((path) => !data.some(({ kind, name }) => kind === "host_folder" && name === path));
  if (unknown === undefined) return paths;
  throw new DavitError(
    "invalid_input",
    `cannot roll back ${unknown}: the backup of ${stack} has no such folder of a host`,
    {
      hint: `see which it has: davit stack rollback ${stack} --data --dry-run`,
    },
  );
}

function checkStaying({ stack, allowsStaying }: DataRollbackRequest, { items, staying }: ChosenData): void {
  if (items.length === 0) throw refusal(stack, ["none of it would go back", ...staying].join("; "));
  if (staying.length > 0 && !allowsStaying)
    throw refusal(
      stack,
      `some would keep its newer writes: ${staying.join("; ")}`,
      "to accept that, run the command in a terminal (API: allowNewerData)",
    );
}

function missingBackupReason(state: State, stack: string): string {
  const history = currentHistoryOf(state, stack);
  const backup = backupToReturnTo(history);
  if (updateBackupsOf(history).at(-1)?.isUndone === true) return "its data has gone back since its last update";
  if (backup === undefined) return "it has no backup from before an update. Such a backup stays for a week";
  return backup.entry === undefined
    ? `it was not backed up before its update of ${formatUtcMinute(backup.atMs)}`
    : `the backup from before its update is in ${backup.repository}, which is no longer the cluster's repository`;
}
