// Protects recent backups by time. No size or count shows that a small database was emptied and filled again, so the
// retention policy removes a backup only when the next one is a week old. Pure.

import type { Snapshot } from "../model/volume-backup.ts";
import { isSameSnapshot } from "./volume-backups.ts";

/** Long enough to notice a loss. Removed backups take up space for up to a week anyway, so this at most doubles that. */
const MIN_RETENTION_MS = 7 * 86_400_000;
/** Covers a week of backups every five minutes. Each backup and restore lists all snapshots, which must stay possible. */
const MAX_RECENT_BACKUPS = 2_500;

type Counts = Readonly<Record<string, number>>;

/**
 * Raises `last` so that it covers the week before the snapshot `createdId`, and one backup more. A count works with every
 * agent and every restic. The result is unchanged if it has no count above 0, because restic then removes nothing.
 */
export function withRecentBackups(keep: Counts, snapshots: readonly Snapshot[], createdId: string): Counts {
  if (Object.values(keep).every((count) => count === 0)) return keep;
  const createdAtMs = snapshots.find(({ id }) => isSameSnapshot(id, createdId))?.atMs ?? -Infinity;
  const recent = snapshots.filter(({ atMs }) => atMs > createdAtMs - MIN_RETENTION_MS);
  return { ...keep, last: Math.max(keep["last"] ?? 0, Math.min(recent.length + 1, MAX_RECENT_BACKUPS)) };
}
