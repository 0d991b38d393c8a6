// Sends a request that may have to wait for the backup of a stack. The coordinator then refuses it at first, so that no
// connection stays silent for minutes. This follows the backup, and repeats the request.

import { BACKUP_FOLLOWED_HEADER, BACKUP_HEADER } from "#contract/base/constants.ts";
import type { UpdateBackupView } from "#contract/services/data-rollbacks.ts";
import { DavitError, kindOf } from "#core/base/errors.ts";

/** After so many backups that were lost, as in restarts of the coordinator, the request fails. */
const MAX_ROUNDS = 5;

/** Follows the backup of the stack to its end with `read`, which answers within a second. */
export type BackupWatcher = (stack: string, read: () => Promise<UpdateBackupView>) => Promise<void>;

type Headers = Readonly<Record<string, string>>;

export async function sendAfterBackup<Result>(
  send: (headers: Headers) => Promise<Result>,
  read: (stack: string) => Promise<UpdateBackupView>,
  watcher: BackupWatcher | "skip" = followSilently,
): Promise<Result> {
  if (watcher === "skip") return await send({ [BACKUP_HEADER]: "skip" });
  for (let round = 0; ; round++) {
    try {
      return await send({ [BACKUP_HEADER]: "report", ...(round > 0 && { [BACKUP_FOLLOWED_HEADER]: "true" }) });
    } catch (error) {
      if (round === MAX_ROUNDS) throw error;
      const stack = pendingStackOf(error);
      await watcher(stack, () => read(stack));
    }
  }
}

async function followSilently(_stack: string, read: () => Promise<UpdateBackupView>): Promise<void> {
  while ((await read()).stage === "running");
}

function pendingStackOf(error: unknown): string {
  const stack = error instanceof DavitError && kindOf(error) === "backup_pending" ? error.details[0]?.where : undefined;
  if (stack === undefined) throw error;
  return stack;
}
