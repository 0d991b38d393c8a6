// Defines the command that requests a rollback of a stack with its data. It only checks and records the request:
// nothing stops until the backup has arrived. Pure.

import { type Danger, DavitError } from "../../base/errors.ts";
import { formatUtcMinute } from "../../base/format-time.ts";
import { asId } from "../../base/ids.ts";
import { optionalField } from "../../base/optional-field.ts";
import { quoteWord } from "../../base/shell-word.ts";
import { currentHistoryOf } from "../../facts/stacks/deployment-history.ts";
import { plainPath } from "../../facts/volumes/local-data.ts";
import { isConfiguration } from "../../facts/volumes/sent-files.ts";
import type { SavedData, StackEntry } from "../../model/cluster/cluster-backup.ts";
import type { DataRollback } from "../../model/cluster/data-rollback.ts";
import { stateAfter } from "../../model/draft-state.ts";
import { type State, volumeByName, type World } from "../../model/world.ts";
import { type Command, type CommandContext, eventOf, outcomeOf, unchanged } from "../base/command.ts";
import { REPLACED_ID_CHARS } from "../volumes/replaced-data.ts";
import { type BackupWish, chooseBackup, findSameRollback, refusal } from "./data-rollback-backup.ts";
import { chooseData, type ChosenData, SINGLE_FILE, type WantedData } from "./data-rollback-items.ts";
import { findObstacle, putRollback } from "./data-rollback-stages.ts";
import type { DeployResult } from "./deploy-stack.ts";
import { returnWithData } from "./rollback-stack.ts";

export type DataRollbackRequest = BackupWish & {
  /** The backup of the plan to which the user has agreed. */
  readonly backupId?: string | undefined;
  /** Set if the request itself allows that some data stays as it is. Otherwise that is a danger. */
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
    const newest = history.at(-1);
    if (newest === undefined)
      throw new DavitError("not_found", `there is no stack '${stack}'`, { hint: "list the stacks: `davit stack ls`" });
    const same = findSameRollback(state, history, request);
    if (same !== undefined)
      return unchanged({ rollback: same, steps: [], warnings: [], staying: [], isRepeated: true });
    const { id: backupId, entry, deployment, setting, ...backup } = chooseBackup(state, history, request);
    if ((request.backupId ?? backupId) !== backupId)
      throw refusal(stack, "it was updated since the plan was made", "run the command again");
    const code = returnWithData(state, context, deployment);
    const after = stateAfter(state, code.changes);
    const data = chooseData(after, stack, wantedDataOf(after, entry, checkedFolders(request, entry)), setting);
    if (data.items.length === 0) throw refusal(stack, ["none of it would go back", ...data.staying].join("; "));
    const goal = { stack, backupId, backupAtMs: entry.atMs, returnsTo: deployment.number, deployment: newest.number };
    const rollback = newRollback(goal, data, context);
    const obstacle = findObstacle(worldOf(state), rollback);
    if (obstacle !== undefined)
      throw refusal(stack, obstacle.reason, "nothing was changed. See `davit status`, and then try again");
    const message = `${stack} returns to deployment ${deployment.number}, and its data to ${formatUtcMinute(entry.atMs)}`;
    const warnings = [...code.result.warnings, ...data.warnings, ...backup.warnings];
    const outcome = outcomeOf(
      { rollback, steps: code.result.steps, warnings, staying: data.staying, isRepeated: false },
      putRollback(state, rollback),
      [eventOf("stack.data_rollback_requested", { id: stack, name: stack }, message)],
    );
    return { ...outcome, dangers: stayingDangers(request, data) };
  };
}

export function newRollback(
  goal: Pick<DataRollback, "stack" | "backupId" | "backupAtMs" | "returnsTo" | "deployment" | "restore">,
  { items }: ChosenData,
  { newId, nowMs, actor, person }: CommandContext,
): DataRollback {
  const id = newId();
  const itemId = (): string => `${id.slice(0, REPLACED_ID_CHARS)}${newId().slice(REPLACED_ID_CHARS)}`;
  return {
    id,
    ...goal,
    stage: "preparing",
    stageSinceMs: nowMs,
    ...optionalField("createdBy", actor),
    ...optionalField("person", person),
    items: items.map((item) => ({ ...item, id: asId<"volumeTransfer">(itemId()), state: "pending" })),
  };
}

/** Each version brings its configuration along. */
function wantedDataOf(state: State, { data }: StackEntry, include: readonly string[]): readonly WantedData[] {
  return data.flatMap((saved) => {
    const { kind, name, node, snapshot, bytes } = saved;
    const volume = kind === "volume" ? volumeByName(state, name) : undefined;
    if (volume !== undefined && isConfiguration(state, volume)) return [];
    return snapshot === undefined ? [] : { kind, name, node, snapshot, bytes, refusal: reasonToStay(saved, include) };
  });
}

function reasonToStay(saved: SavedData, include: readonly string[]): string | undefined {
  if (saved.isFile === true) return SINGLE_FILE;
  if (saved.consistency === "live") return "its backup is a live one, in which a database may be damaged";
  if (saved.kind === "host_folder" && !include.includes(saved.name))
    return `it is a folder of the host, which only an admin returns, with --include ${quoteWord(saved.name)}`;
  return undefined;
}

function checkedFolders({ stack, include }: DataRollbackRequest, { data }: StackEntry): readonly string[] {
  const paths = include.map(plainPath);
  const unknown = paths.find((path) => !data.some(({ kind, name }) => kind === "host_folder" && name === path));
  if (unknown === undefined) return paths;
  throw new DavitError(
    "invalid_input",
    `cannot roll back ${unknown}: the backup of ${stack} has no such folder of a host`,
    {
      hint: `see which it has: \`davit stack rollback ${stack} --data --dry-run\``,
    },
  );
}

export function stayingDangers(
  { stack, allowsStaying }: Pick<DataRollbackRequest, "stack" | "allowsStaying">,
  { staying }: ChosenData,
): readonly Danger[] {
  if (staying.length === 0 || allowsStaying) return [];
  const message = `some data of ${stack} would keep its newer writes: ${staying.join("; ")}`;
  const hint = "only the answer yes in a terminal goes on without that data, and --yes does not";
  return [{ kind: "mixed_data", subject: stack, message, hint }];
}
