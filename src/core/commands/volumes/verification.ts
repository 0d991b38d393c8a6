// Records the result of a trial restore. Pure.

import { backupRecordOf } from "../../backups/volume-backups.ts";
import type { Update } from "../command.ts";
import { type FinishedRun, saveWithEvent, withoutRun } from "./backup-results.ts";

export type CompletedVerification = FinishedRun & { readonly files: number; readonly bytes: number };

export function recordVerification({ id, runId, nowMs, files, bytes }: CompletedVerification): Update {
  return (state) => {
    const before = withoutRun(backupRecordOf(state, id), runId, "verify");
    const record = { ...before, lastVerification: { atMs: nowMs, files, bytes } };
    const message = (name: string): string => `the newest backup of volume ${name} can be restored: ${files} files`;
    return saveWithEvent(state, record, "volume.backup_verified", message);
  };
}
