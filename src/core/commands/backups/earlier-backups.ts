// Decides which new volumes of a deployment may have backups already, and describes what a look into their repository
// has found. An application that starts empty may offer its installer to the first visitor. Pure.

import type { EarlierBackupsView } from "#contract/volumes/backups.ts";
import { secretNamesOf } from "../../backups/login.ts";
import type { ListingResult } from "../../backups/presence.ts";
import { isRepositoryMissing, isWrongPassword } from "../../backups/volume-backups.ts";
import { quoteWord } from "../../base/shell-word.ts";
import { clusterOf } from "../../facts/nodes/nodes.ts";
import { uncopyableReason } from "../../facts/volumes/volume-transfers.ts";
import type { VolumeSpec } from "../../model/services/service-spec.ts";
import { type BackupSource, PASSWORD_SECRET } from "../../model/volumes/volume-backup.ts";
import type { State } from "../../model/world.ts";
import { findSecretByName } from "../access/secret-values.ts";
import { restoreCommand } from "./backup-remedies.ts";

/** The volumes of replicas can be restored only after their deployment. */
export function isRestorableBeforeDeployment(volume: VolumeSpec): boolean {
  return volume.backup !== undefined && volume.perReplica !== true && uncopyableReason(volume) === undefined;
}

/** Returns undefined if there are no backups. `state` is the one before the deployment. */
export function describeEarlierBackups(
  state: State,
  source: BackupSource,
  result: ListingResult,
): EarlierBackupsView | undefined {
  const { volume, repository } = source;
  const found = (backups: string, hint: string, needsConsent: boolean): EarlierBackupsView => ({
    volume,
    result: "found",
    needsConsent,
    message: `the volume ${volume} is new, but ${repository} has ${backups}. A deployment does not restore them`,
    hint,
  });
  if ("snapshots" in result) {
    const complete = result.snapshots.filter(({ isIncomplete }) => isIncomplete !== true);
    const { length } = complete;
    const isEarlier = complete.some(({ atMs }) => atMs < clusterOf(state).createdAtMs);
    const backups = length === 1 ? "a backup" : `${length} backups`;
    return length === 0
      ? undefined
      : found(`${backups} of it`, `to get that data, run ${restoreSteps(state, source)}`, isEarlier);
  }
  if (isRepositoryMissing(result.error)) return undefined;
  if (isWrongPassword(result.error))
    return found("backups of it with another password", `to get that data, ${stepsWithOldKey(state, source)}`, true);
  return {
    volume,
    result: "unknown",
    message: `the volume ${volume} is new, and davit cannot tell whether ${repository} has backups of it: ${result.error}`,
    hint: "if you expect backups there, remove the cause and restore the volume first",
  };
}

/** A secret that only the Compose file has does not exist before the deployment. */
function restoreSteps(state: State, source: BackupSource, existing = PASSWORD_SECRET): string {
  const creations = [...new Set([source.password, ...secretNamesOf(source)])]
    .filter((name) => name !== existing && findSecretByName(state, name) === undefined)
    .map((name) => `\`davit secret create ${quoteWord(name)}\``);
  const { password, ...withDefaultPassword } = source;
  const restore = restoreCommand(
    state,
    { name: source.volume },
    { source: password === PASSWORD_SECRET ? withDefaultPassword : source },
  );
  return [...creations, `${restore}${state.node.size > 1 ? " --node NODE" : ""}`].join(", then ");
}

/** The secret that the volume names may already protect other backups, so it gets no new value. */
function stepsWithOldKey(state: State, source: BackupSource): string {
  const password = findSecretByName(state, source.password) === undefined ? source.password : "earlier_recovery_key";
  const steps = restoreSteps(state, { ...source, password }, password);
  return `give the earlier cluster's recovery key to \`davit secret create ${quoteWord(password)}\`, then run ${steps}`;
}
