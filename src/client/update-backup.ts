// Sends a request that may have to wait for the backup of a stack. The coordinator then refuses it at first, so that no
// connection stays silent for minutes. This follows the backup, and repeats the request.

import { BACKUP_FOLLOWED_HEADER, BACKUP_HEADER } from "#contract/base/constants.ts";
import type { UpdateBackupView } from "#contract/services/data-rollbacks.ts";
import { DavitError, kindOf } from "#core/base/errors.ts";

/** After so many backups that were lost, as in restarts of the coordinator, the coordinator's own rules apply. */
const MAX_ROUNDS = 5;

/**
 * Follows the backup of the stack with `read`, which answers within a second. Resolves with true if the request is to go
 * on without a backup.
 */
export type BackupWatcher = (stack: string, read: () => Promise<UpdateBackupView>) => Promise<boolean>;

type Headers = Readonly<Record<string, string>>;

export async function sendAfterBackup<Result>(
  send: (headers: Headers) => Promise<Result>,
  read: (stack: string) => Promise<UpdateBackupView>,
  watcher: BackupWatcher | "skip" | undefined,
): Promise<Result> {
  const skip = { [BACKUP_HEADER]: "skip" };
  const followed = { [BACKUP_FOLLOWED_HEADER]: "true" };
  if (watcher === "skip") return await send(skip);
  for (let round = 0; round < MAX_ROUNDS; round++) {
    const answer = await send({ [BACKUP_HEADER]: "report", ...(round > 0 && followed) }).then(
      (result) => ({ result }),
      (error: unknown) => ({ stack: pendingStackOf(error) }),
    );
    if ("result" in answer) return answer.result;
    const { stack } = answer;
    if (watcher === undefined) {
      for (let view = await read(stack); view.stage === "running" && view.trouble === undefined;)
        view = await read(stack);
      break;
    }
    if (await watcher(stack, () => read(stack))) return await send(skip);
  }
  return await send(followed);
}

function pendingStackOf(error: unknown): string {
  const stack = error instanceof DavitError && kindOf(error) === "backup_pending" ? error.details[0]?.where : undefined;
  if (stack === undefined) throw error;
  return stack;
}
