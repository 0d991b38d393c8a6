// Shows the backup that comes before an update, and decides what follows if it is slow or fails: a terminal asks, and a
// script goes on with a warning.

import type { BackupOption } from "#client/types.ts";
import type { UpdateBackupView } from "#contract/services/data-rollbacks.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { notBackedUpWarning } from "#core/facts/cluster/update-backups.ts";
import { askYesNo, type CliContext, delay, printInfo } from "../../base/context.ts";
import { booleanFlag } from "../../base/flags.ts";
import { isTransient, RECONNECT_TIMEOUT_MS } from "../../base/poll.ts";
import { toSingleLine } from "../../base/sanitize.ts";
import { ProgressLine } from "../volumes/progress-line.ts";

const RETRY_MS = 300;

export const NO_BACKUP_FLAG = booleanFlag("do not back up the stack first, in a cluster with davit backup --to");
export type NoBackupFlag = { readonly noBackup: boolean };

export function backupOption(
  context: CliContext,
  flags: Partial<NoBackupFlag> & { readonly yes?: boolean },
): BackupOption {
  if (flags.noBackup === true) return { backup: "skip" };
  const mayAsk = context.canPrompt && flags.yes !== true;
  return { backup: (stack, read) => watch(context, stack, read, mayAsk) };
}

async function watch(
  context: CliContext,
  stack: string,
  read: () => Promise<UpdateBackupView>,
  mayAsk: boolean,
): Promise<boolean> {
  printInfo(context, `backing up ${stack} before its update`);
  for (let waitsForEnd = false; ; waitsForEnd = true) {
    const { stage, trouble, warnings } = await follow(context, stack, read, waitsForEnd);
    for (const warning of warnings) printInfo(context, toSingleLine(`warning: ${warning}`));
    if (trouble === undefined) return false;
    printInfo(context, toSingleLine(`warning: ${notBackedUpWarning(stack, trouble)}`));
    if (!mayAsk || (await askYesNo(context, "Go on without this backup?"))) return true;
    if (stage === "failed")
      throw new DavitError("conflict", `davit did not change ${stack}`, {
        hint: "remove the cause and run the command again, or add --no-backup",
      });
    printInfo(context, `waiting for the backup; Ctrl-C leaves ${stack} as it is`);
  }
}

async function follow(
  context: CliContext,
  stack: string,
  read: () => Promise<UpdateBackupView>,
  waitsForEnd: boolean,
): Promise<UpdateBackupView> {
  const line = new ProgressLine(context);
  const deadline = { sinceMs: Infinity };
  try {
    for (;;) {
      const view = await read().catch(async (error: unknown) => {
        deadline.sinceMs = Math.min(deadline.sinceMs, context.nowMs());
        if (!isTransient(error) || context.nowMs() - deadline.sinceMs >= RECONNECT_TIMEOUT_MS) throw error;
        line.show(`${reasonOf(error)}; trying again`);
        await delay(context, RETRY_MS);
      });
      if (view === undefined) continue;
      deadline.sinceMs = Infinity;
      if (view.stage !== "running" || (view.trouble !== undefined && !waitsForEnd)) return view;
      const amount = `${formatBytes(view.doneBytes)} of ${formatBytes(view.totalBytes)}`;
      line.show(`backing up ${stack}: ${view.totalBytes === 0 ? "starting" : amount}`);
    }
  } finally {
    line.show(undefined);
  }
}
