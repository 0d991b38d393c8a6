// Defines `davit stack snapshots` and `davit stack restore`, which treat all data of a stack as one piece.

import { buildCommand } from "@stricli/core";
import { formatAge } from "#client/units.ts";
import type { RestorePlanView, StackSnapshotView } from "#contract/services/stack-restores.ts";
import { checkSnapshotId } from "#core/backups/choose-snapshot.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { describeItem } from "#core/facts/cluster/rebuild.ts";
import { Consent, YES_FLAG, type YesFlag } from "../../base/consent.ts";
import {
  type CliContext,
  JSON_FLAG,
  printInfo,
  printJson,
  printResult,
  printTargetCluster,
} from "../../base/context.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { completeStackNames, singleRefArgument } from "../../base/refs.ts";
import { toSingleLine } from "../../base/sanitize.ts";
import { awaitData, describeBackupTime } from "../../operations/deploy/await-data.ts";
import { WAIT_FLAGS, type WaitFlags } from "../../operations/wait/wait.ts";
import { renderTable, tableWidth } from "../../render/table.ts";

const STACK_ARGUMENT = singleRefArgument("STACK", "name of the stack", completeStackNames);

export const stackSnapshots = buildCommand<{ readonly json: boolean }, [string], CliContext>({
  docs: { brief: "list the backups of a stack's data" },
  parameters: { positional: STACK_ARGUMENT, flags: { json: JSON_FLAG } },
  async func({ json }, name) {
    const client = await this.client();
    const snapshots = await client("GET /v1/stacks/{name}/snapshots", { name });
    if (json) return printJson(this, snapshots);
    if (snapshots.length === 0) return printResult(this, `${name} has no backup yet: \`davit backup\` makes one`);
    const rows = snapshots.map((snapshot) => rowOf(snapshot, this.nowMs()));
    printResult(this, renderTable(["ID", "MADE AT", "AGE", "SIZE", "DEPLOYMENT", "DATA"], rows, tableWidth(this)));
  },
});

function rowOf(
  { id, at, isBeforeUpdate, bytes, deployment, data, live }: StackSnapshotView,
  nowMs: number,
): readonly string[] {
  return [
    id,
    at.replace(/\.\d+Z$/, "Z"),
    `${formatAge(at, nowMs)} ago${isBeforeUpdate ? " (before an update)" : ""}`,
    bytes === undefined ? "-" : formatBytes(bytes),
    String(deployment ?? "-"),
    data.map((name) => (live.includes(name) ? `${name} (live files)` : name)).join(", "),
  ];
}

type RestoreFlags = YesFlag &
  WaitFlags & { readonly snapshot?: string; readonly fromStack?: string; readonly dryRun: boolean };

export const stackRestore = buildCommand<RestoreFlags, [string], CliContext>({
  docs: {
    brief: "give a stack all its data as of one backup, or a copy of another stack's",
    fullDescription:
      "Restores the backup beside the running stack, stops the stack briefly, and exchanges all its data. The newer data is kept, and the code stays as it is. With --from-stack, the data goes to the mounts with the same service and path, and the stack stays stopped until davit start. Without a terminal, it needs --yes.",
  },
  parameters: {
    aliases: { y: "yes" },
    positional: STACK_ARGUMENT,
    flags: {
      snapshot: stringFlag("ID", "the backup, from davit stack snapshots (default: the newest crash-consistent one)"),
      fromStack: stringFlag("STACK", "take a backup of this stack, which is not changed"),
      dryRun: booleanFlag("show the plan, change nothing"),
      yes: YES_FLAG,
      ...WAIT_FLAGS,
    },
  },
  async func(flags, name) {
    checkSnapshotId(name, flags.snapshot ?? "latest", `\`davit stack snapshots ${flags.fromStack ?? name}\``);
    const client = await this.client();
    printTargetCluster(this);
    const body = { ...optionalField("snapshot", flags.snapshot), ...optionalField("fromStack", flags.fromStack) };
    const plan = await client("POST /v1/stacks/{name}/restore", { name, body, dryRun: true });
    const { rollback, isRepeated, dangers } = plan;
    const { restoresFrom: from = name, backup: snapshot } = rollback;
    const source = `${from === name ? "its" : `${from}'s`} backup of ${describeBackupTime(this, rollback)}`;
    if (isRepeated) printResult(this, `${name} is already getting ${source}`);
    else printPlan(this, plan);
    const consent = new Consent(this, flags);
    if (flags.dryRun) return await consent.require(dangers);
    if (!isRepeated) {
      await consent.approve(`Replace the data of ${name} with ${source}?`, dangers);
      await consent.send((options) =>
        client("POST /v1/stacks/{name}/restore", { name, body: { ...body, snapshot } }, options),
      );
    }
    await awaitData(this, rollback, flags);
  },
});

function printPlan(context: CliContext, { rollback, notes, warnings }: RestorePlanView): void {
  const { stack, restoresFrom, backup, items } = rollback;
  const lines = [
    `The backup ${backup} of ${restoresFrom}, from ${describeBackupTime(context, rollback)}, replaces ${items.map(describeItem).join(", ")}.`,
    restoresFrom === stack
      ? "The stack stops briefly. Writes since then leave the application, and are kept as old data."
      : `The current data of ${stack} is kept as old data.`,
    ...notes,
  ];
  for (const line of lines) printResult(context, toSingleLine(line));
  for (const warning of warnings) printInfo(context, toSingleLine(`warning: ${warning}`));
}
