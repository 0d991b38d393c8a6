// Reads the backups that were made before the updates of a stack: which one a rollback of data uses, which are kept,
// and how messages name that rollback. Pure.

import { formatUtcMinute } from "../../base/format-time.ts";
import type { Deployment, UpdateBackup } from "../../model/deployment.ts";
import { findCluster, type State } from "../../model/world.ts";
import { deploymentsOf, deploymentToUndo, type History } from "./deployments.ts";

const KEPT_COUNT = 3;
export const KEPT_MS = 7 * 86_400_000;

/** `deployment` has written the data. */
export type PlacedBackup = UpdateBackup & { readonly deployment: Deployment };

/** Returns them oldest first. */
export function updateBackupsOf(history: History): readonly PlacedBackup[] {
  return history.flatMap((deployment) => (deployment.backups ?? []).map((one) => ({ ...one, deployment })));
}

/** Returns the last one from before the newest code first ran, unless the data has gone back since. */
export function backupToReturnTo(history: History): PlacedBackup | undefined {
  const backups = updateBackupsOf(history);
  const last = backups.at(-1);
  return last?.isUndone === true ? undefined : backups.find(({ id }) => id === last?.firstId);
}

/** Returns the IDs of those that stay. The one before an update that has not succeeded stays however old it is. */
export function keptUpdateBackups(history: History, nowMs: number): ReadonlySet<string> {
  const backups = updateBackupsOf(history);
  const [target, last] = [backupToReturnTo(history), backups.at(-1)];
  const isRecent = ({ atMs }: UpdateBackup): boolean => nowMs - atMs < KEPT_MS;
  const hasSucceeded = deploymentToUndo(history)?.outcome === "succeeded";
  const isTargetNeeded = !hasSucceeded || (last !== undefined && isRecent(last));
  // The last one names the target, so the two stay together.
  const needed = target && last && isTargetNeeded ? [target, last] : [];
  const others = backups.filter((one) => (hasSucceeded || one.id !== target?.id) && isRecent(one)).slice(-KEPT_COUNT);
  return new Set([...needed, ...others].map(({ id }) => id));
}

/** Returns a sentence without its full stop, if the stack's data can go back. */
export function dataRollbackAdvice(state: State, stack: string | undefined): string | undefined {
  const setting = findCluster(state)?.backup;
  if (setting === undefined || setting.isOff === true) return undefined;
  const history = deploymentsOf(state, stack);
  const { entry, repository } = backupToReturnTo(history) ?? {};
  const lastNumber = updateBackupsOf(history).at(-1)?.deployment.number ?? 0;
  const since = history.filter(({ number, isRollback }) => number > lastNumber && isRollback !== true);
  // New code that has worked is not to blame for a later change of settings.
  const isOlderUpdate = since.slice(0, -1).some(({ outcome }) => outcome === "succeeded");
  if (entry === undefined || repository !== setting.repository || isOlderUpdate) return undefined;
  return `\`davit stack rollback ${stack} --data\` returns the code and the data to ${formatUtcMinute(entry.atMs)}; later writes leave the application, and are kept as old data`;
}

export function newerDataWarning(advice: string): string {
  return `the data stays as the newer version has left it. ${advice}`;
}
