// Chooses the one command that best ends each trouble with a volume's backups. Where the user must decide which data is
// right, it is the command that deletes nothing. Each function returns undefined if it is enough to remove the cause and
// repeat the backup. Pure.

import { reportedHoldsOf } from "../../backups/holds.ts";
import { loginFlags } from "../../backups/login.ts";
import { missingBackupSecrets } from "../../backups/settings-errors.ts";
import { addRepositoryNodeRemedy, backupRecordOf, repositoryOf, ownsRepository } from "../../backups/volume-backups.ts";
import { quoteWord } from "../../base/shell-word.ts";
import type { Volume } from "../../model/records.ts";
import { parseRepository } from "../../model/volumes/backup-repository.ts";
import type { BackupFailureText, BackupSource, RestoreRequest, RunFailure } from "../../model/volumes/volume-backup.ts";
import type { State } from "../../model/world.ts";
import { mayBeOtherStacksBackups } from "./earlier-backups-advice.ts";
import { repositoryCheckFailure } from "./repository-checks.ts";

export function obstacleRemedy(state: State, volume: Volume): string | undefined {
  const [secret] = missingBackupSecrets(state, volume);
  if (secret !== undefined) return `Run \`davit secret create ${quoteWord(secret)}\`.`;
  const repository = parseRepository(volume.backup?.repository ?? "");
  if (repository?.kind === "node" && ![...state.node.values()].some(({ name }) => name === repository.node))
    return addRepositoryNodeRemedy(repository.node);
  const { repositoryCheck, lastBackup, usedSettings } = backupRecordOf(state, volume.id);
  const message = repositoryCheckFailure(state, volume);
  if (message === undefined) return undefined;
  if (repositoryCheck?.hasEarlierBackups === true) return refusalRemedy(state, volume, { ...repositoryCheck, message });
  return lastBackup?.absence?.kind === "repository_gone" && usedSettings?.repository === volume.backup?.repository
    ? `To start again without the earlier backups, run \`davit volume backup ${volume.name} --force\`.`
    : undefined;
}

export function warningRemedy(state: State, volume: Volume): string | undefined {
  const record = backupRecordOf(state, volume.id);
  const { newerBackup } = record;
  const { name, backup } = volume;
  if (newerBackup !== undefined && newerBackup.repository !== repositoryOf(volume, record))
    return backup === undefined
      ? `Run \`davit volume backup ${name} --to ${quoteWord(newerBackup.repository)}\`.`
      : "Deploy the stack's newest Compose file again.";
  const [hold] = reportedHoldsOf(record);
  if (hold?.cause === "data_loss")
    return `If data is missing, run \`davit volume restore ${name} --snapshot ${hold.snapshot}\`; the current data then stays as old data.`;
  return hold?.cause === "unconfirmed"
    ? `If keep: ${JSON.stringify(backup?.keep ?? {})} may apply to all its backups, run \`davit volume backup ${name} --force\`.`
    : undefined;
}

export function failureRemedy(state: State, volume: Volume, failure: RunFailure): string | undefined {
  const { cause } = failure;
  if (cause === "refused") return refusalRemedy(state, volume, failure);
  if (failure.restore === undefined) return undefined;
  const command = restoreCommand(state, volume, failure.restore);
  return cause === "data_deleted"
    ? `Remove the cause and run ${command}, before you start the volume's services.`
    : `This restore has not changed the data. To repeat it, remove the cause and run ${command}. Otherwise this warning ends with the next backup, or after a day.`;
}

function refusalRemedy(state: State, volume: Volume, failure: BackupFailureText): string {
  if (mayBeOtherStacksBackups(state, volume, failure)) return "Give the volume another name.";
  const record = backupRecordOf(state, volume.id);
  const [repository = "", used] = [repositoryOf(volume, record), record.usedSettings?.repository];
  const isOtherRepository = used !== undefined && used !== repository;
  if (isOtherRepository && failure.hasEarlierBackups === true && ownsRepository(record, used))
    return "Choose another repository.";
  const from = isOtherRepository ? ` --from ${quoteWord(repository)}` : "";
  return `If the volume lacks its data, run \`davit volume restore ${volume.name}${from}\`; the current data then stays as old data.`;
}

/** Leaves out `--delete-previous`, because the volume may have been written to since. */
export function restoreCommand(
  state: State,
  { name }: Pick<Volume, "name">,
  { snapshot, nodeId, source }: Omit<RestoreRequest, "source"> & { readonly source?: Partial<BackupSource> },
): string {
  const flags = [
    ["--snapshot", snapshot === "latest" ? undefined : snapshot],
    ["--node", state.node.get(nodeId ?? "")?.name],
    ["--from", source?.repository],
    ["--from-volume", source?.volume === name ? undefined : source?.volume],
    ["--password-secret", source?.isOfCluster === true ? undefined : source?.password],
  ].flatMap(([flag, value]) => (value === undefined ? [] : `${flag} ${quoteWord(value)}`));
  return `\`davit volume restore ${[name, ...flags, ...loginFlags(source ?? {})].join(" ")}\``;
}
