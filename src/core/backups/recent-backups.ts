// Protects recent backups by time. No size or count shows that a small database was emptied and filled again, so each
// day's last backup stays until the next one is a week old, whatever the retention policy says. This holds for a volume's
// own backups, and for the indexes of the whole cluster. Pure.

import type { Snapshot } from "../model/volumes/volume-backup.ts";
import { suggestsDataLoss } from "./data-loss.ts";
import { isSameSnapshot } from "./volume-backups.ts";

const DAY_MS = 86_400_000;
/** Long enough to notice a loss. */
const PROTECTED_DAYS = 7;

/**
 * Returns the snapshots that must stay after the backup `createdId`. A day's first stays too if the day before has none,
 * because nothing else would then be left from shortly before a loss on that day. Days are in UTC. The last backup
 * of one moment always stays.
 */
export function recentBackups<One extends Snapshot>(snapshots: readonly One[], createdId: string): readonly One[] {
  const createdAtMs = snapshots.find(({ id }) => isSameSnapshot(id, createdId))?.atMs;
  if (createdAtMs === undefined) return snapshots;
  const dayOf = (atMs: number): number => Math.floor(atMs / DAY_MS);
  // A backup that lacks something must not take the place of a complete one.
  const kinds = Map.groupBy(snapshots, ({ isIncomplete, isBeforeSkipped }) => `${isIncomplete} ${isBeforeSkipped}`);
  const recent = [...kinds.values()].flatMap((list) =>
    list.filter(({ id, atMs, bytes = 0 }, index) => {
      const [previousMs, nextMs] = [list[index - 1]?.atMs ?? -Infinity, list[index + 1]?.atMs ?? Infinity];
      const standsForDay = dayOf(nextMs) > dayOf(atMs) || dayOf(previousMs) < dayOf(atMs) - 1;
      // A hold misses this loss if the coordinator has never heard of the larger backup.
      const precedesLoss = suggestsDataLoss({ snapshot: id, bytes }, { bytes: list[index + 1]?.bytes ?? Infinity });
      return (standsForDay || precedesLoss) && nextMs > createdAtMs - PROTECTED_DAYS * DAY_MS;
    }),
  );
  const lastOfOneMoment = snapshots
    .filter(({ consistency, isIncomplete }) => consistency === "moment" && !isIncomplete)
    .slice(-1);
  return [...new Set([...recent, ...lastOfOneMoment])];
}
