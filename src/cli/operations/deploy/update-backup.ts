// Shows the progress of the backup that comes before an update.

import type { BackupOption } from "#client/types.ts";
import type { UpdateBackupView } from "#contract/services/data-rollbacks.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { type CliContext, delay, printInfo } from "../../base/context.ts";
import { booleanFlag } from "../../base/flags.ts";
import { isTransient, RECONNECT_TIMEOUT_MS } from "../../base/poll.ts";
import { toSingleLine } from "../../base/sanitize.ts";
import { ProgressLine } from "../volumes/progress-line.ts";

const RETRY_MS = 300;

export const NO_BACKUP_FLAG = booleanFlag("do not back up the stack first, in a cluster with davit backup --to");
export type NoBackupFlag = { readonly noBackup: boolean };

export function backupOption(context: CliContext, { noBackup = false }: Partial<NoBackupFlag>): BackupOption {
  return { backup: noBackup ? "skip" : (stack, read) => watch(context, stack, read) };
}

async function watch(context: CliContext, stack: string, read: () => Promise<UpdateBackupView>): Promise<void> {
  printInfo(context, `backing up ${stack} before its update`);
  const { warnings } = await follow(context, stack, read);
  for (const warning of warnings) printInfo(context, toSingleLine(`warning: ${warning}`));
}

async function follow(
  context: CliContext,
  stack: string,
  read: () => Promise<UpdateBackupView>,
): Promise<UpdateBackupView> {
  const line = new ProgressLine(context);
  const deadline = { sinceMs: Infinity };
  const interrupt = new AbortController();
  const stopListening = context.onInterrupt(() => interrupt.abort());
  try {
    for (;;) {
      const view = await read().catch(async (error: unknown) => {
        deadline.sinceMs = Math.min(deadline.sinceMs, context.nowMs());
        if (!isTransient(error) || context.nowMs() - deadline.sinceMs >= RECONNECT_TIMEOUT_MS) throw error;
        line.show(`${reasonOf(error)}; trying again`);
        await delay(context, RETRY_MS);
      });
      if (interrupt.signal.aborted)
        throw new DavitError("conflict", `nothing was changed, because Ctrl-C came during the backup of ${stack}`, {
          hint: "run the command again. --no-backup skips the backup",
        });
      if (view === undefined) continue;
      deadline.sinceMs = Infinity;
      if (view.stage !== "running") return view;
      const amount = `${formatBytes(view.doneBytes)} of ${formatBytes(view.totalBytes)}`;
      const start = view.waitsFor === undefined ? "starting" : toSingleLine(`waiting: ${view.waitsFor}`);
      line.show(`backing up ${stack}: ${view.totalBytes === 0 ? start : amount}`);
    }
  } finally {
    stopListening();
    line.show(undefined);
  }
}
