// Tracks whether a volume's last backup still exists. A host can be reinstalled, a folder deleted or a bucket emptied, so
// the repository is listed from time to time. The record of a missing backup stays, because its disk may return. Pure.

import type { MissingBackupCause } from "#contract/volumes/backups.ts";
import type { NodeId } from "../base/ids.ts";
import type { Node } from "../model/records.ts";
import { parseRepository } from "../model/volumes/backup-repository.ts";
import type { BackupAbsence, Snapshot, VolumeBackup } from "../model/volumes/volume-backup.ts";
import type { State } from "../model/world.ts";
import { isRepositoryMissing, isSameSnapshot } from "./volume-backups.ts";

/**
 * How long to wait before a failed check is repeated. The wait is long because servers block clients whose logins keep
 * failing.
 */
export const RECHECK_INTERVAL_MS = 900_000;
const LISTING_INTERVAL_MS = 3_600_000;
/** The traffic of an edge node may be metered. */
const EDGE_LISTING_INTERVAL_MS = 86_400_000;
/** Unlike a server, a node blocks no client that keeps failing. */
const NODE_RECHECK_INTERVAL_MS = 60_000;
/** A server that is switched on only for the nightly backup must not cause a problem. */
const UNREADABLE_LIMIT_MS = 25 * 3_600_000;

export type ListingAttempt = { readonly atMs: number; readonly repositoryNodeId?: NodeId | undefined };
export type ListingResult = { readonly snapshots: readonly Snapshot[] } | { readonly error: string };

/** Returns why davit cannot count on the last backup, or undefined if it can. */
export function missingBackupCause(state: State, record: VolumeBackup): MissingBackupCause | undefined {
  const { lastBackup, usedSettings, newerBackup } = record;
  if (lastBackup === undefined || usedSettings === undefined) return undefined;
  if (newerBackup !== undefined && newerBackup.repository !== usedSettings.repository) return undefined;
  const { absence, repositoryNodeId } = lastBackup;
  const repository = parseRepository(usedSettings.repository);
  if (repository?.kind === "node") {
    const node = [...state.node.values()].find(({ name }) => name === repository.node);
    if (node === undefined) return "node_removed";
    if (node.id !== (repositoryNodeId ?? node.id)) return "node_rejoined";
  }
  return absence?.kind === "unreadable" && absence.isLasting !== true ? undefined : absence?.kind;
}

/** Whether a listing has shown that the last backup is gone. */
function isLastBackupGone({ lastBackup }: VolumeBackup): boolean {
  return lastBackup?.absence !== undefined && lastBackup.absence.kind !== "unreadable";
}

/** Whether a problem or a failed backup has told the user that backups are gone. */
export function isLossReported(record: VolumeBackup): boolean {
  return isLastBackupGone(record) || isRepositoryMissing(record.lastFailures?.backup?.message ?? "");
}

/** `node` would read the repository. A backup counts as a listing, and any failure since then is a reason for one. */
export function isListingDue(
  { lastBackup, run, lastFailures = {}, repositoryCheck }: VolumeBackup,
  { node, repositoryNode }: { readonly node: Node; readonly repositoryNode?: Node },
  lastAttempt: ListingAttempt | undefined,
  nowMs: number,
): boolean {
  if (lastBackup === undefined || run !== undefined) return false;
  const last = lastAttempt ?? lastBackup;
  const failures = [...Object.values(lastFailures), ...(repositoryCheck?.failure ? [repositoryCheck] : [])];
  if (last.repositoryNodeId !== repositoryNode?.id) return true;
  if (failures.some(({ atMs }) => atMs > last.atMs && atMs <= nowMs)) return true;
  const hasEdgeNode = (node.edge ?? repositoryNode?.edge) !== undefined;
  const usualMs = hasEdgeNode ? EDGE_LISTING_INTERVAL_MS : LISTING_INTERVAL_MS;
  const recheckMs = repositoryNode === undefined || hasEdgeNode ? RECHECK_INTERVAL_MS : NODE_RECHECK_INTERVAL_MS;
  return Math.abs(nowMs - last.atMs) >= (lastBackup.absence === undefined ? usualMs : recheckMs);
}

export function absenceAfterError(before: BackupAbsence | undefined, error: string, nowMs: number): BackupAbsence {
  if (isRepositoryMissing(error)) return { kind: "repository_gone" };
  if (before === undefined) return { kind: "unreadable", sinceMs: nowMs };
  const isLasting = before.kind === "unreadable" && nowMs - before.sinceMs >= UNREADABLE_LIMIT_MS;
  return isLasting ? { ...before, isLasting } : before;
}

export function absenceIn(
  snapshots: readonly Snapshot[],
  { newerBackup }: VolumeBackup,
  lastBackup: NonNullable<VolumeBackup["lastBackup"]>,
): BackupAbsence | undefined {
  const { snapshot, atMs } = newerBackup ?? lastBackup;
  if (snapshots.some(({ id }) => isSameSnapshot(id, snapshot))) return undefined;
  const newest = snapshots.findLast(({ isIncomplete }) => isIncomplete !== true);
  // A restored coordinator may not know the backups that have taken the place of its last one.
  if (lastBackup.mayBeOutdated === true && newest !== undefined && newest.atMs > atMs) return undefined;
  return { kind: "snapshot_gone", ...(newest && { newestLeft: { snapshot: newest.id, atMs: newest.atMs } }) };
}
