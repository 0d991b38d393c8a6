// Defines the location, file names and header of state backups, which are the encrypted coordinator state kept on
// nodes. Pure.

/** The folder for state backups inside an agent's state directory. */
export const STATE_BACKUPS_FOLDER = "coordinator";
/** The number of state backups kept on each node. */
export const STATE_BACKUP_LIMIT = 3;

/**
 * Identifies when a state backup was taken. `epoch` is the sequence number of the coordinator run. `revision` is the
 * last revision of the state that the backup contains.
 */
export type StateBackupVersion = { readonly epoch: number; readonly revision: number };

/** The unencrypted header of a state backup. */
export type StateBackupHeader = StateBackupVersion & {
  readonly format: 1;
  readonly clusterId: string;
  readonly createdAt: string;
  readonly davitVersion: string;
};

export function stateBackupHeaderOf(manifest: Omit<StateBackupHeader, "format">): StateBackupHeader {
  const { clusterId, createdAt, davitVersion, epoch, revision } = manifest;
  return { format: 1, clusterId, createdAt, davitVersion, epoch, revision };
}

/** Returns the file name of a state backup. The names sort from oldest to newest. */
export function stateBackupName({ epoch, revision }: StateBackupVersion): string {
  return `state-${String(epoch).padStart(9, "0")}-${String(revision).padStart(12, "0")}.davit`;
}

/** Returns undefined if the name is not that of a state backup. */
export function parseStateBackupName(name: string): StateBackupVersion | undefined {
  const match = /^state-(\d{9,})-(\d{12,})\.davit$/.exec(name);
  return match === null ? undefined : { epoch: Number(match[1]), revision: Number(match[2]) };
}

/** Returns the message with the recovery key, which is shown once when a cluster is created. */
export function describeRecoveryKey(key: string): string {
  return `recovery key: ${key}
Keep it outside of the cluster. With it and any node, \`davit up --restore-from user@node\` rebuilds a lost coordinator.
It also opens the backups of volumes, even if all hosts are lost.`;
}
