// The backups of a volume: the last ones, what is to be done now, and when the next ones are due. Data only.

import type { Id, NodeId, VolumeId } from "./ids.ts";
import type { BackupSpec } from "./service-spec.ts";

/** The variable by which nodes are given the private key for an SFTP server. */
export const SSH_KEY_VARIABLE = "DAVIT_SSH_KEY";

export type BackupWork = "backup" | "verify" | "restore";

/** Something that is to be done. It is kept until it is over, so that a coordinator that starts in the middle does it again. */
export type BackupRun = {
  readonly id: Id<"backupRun">;
  readonly kind: BackupWork;
  readonly sinceMs: number;
  readonly isScheduled?: true;
  /** The node where the data is, or is to be. Absent: the only one that has it. */
  readonly nodeId?: NodeId;
  /** Of a restore: id of the backup, or "latest". */
  readonly snapshot?: string;
  /** How often it has failed; the message says why it did last, or what it waited for. */
  readonly failures?: number;
  readonly message?: string;
  /** Somebody was told that it waits for too long. */
  readonly isOverdue?: true;
};

/** When a schedule is due next; without a time it never is again. */
export type Due = { readonly schedule: string; readonly atMs?: number };

/** Key: the volume's id. */
export type VolumeBackup = {
  readonly id: VolumeId;
  /** The repository that a user named in a command. That of the Compose file comes first. */
  readonly repository?: string;
  /** The repository that has backups, and the secret with its password. It must be there from then on, and is not made anew. */
  readonly used?: Pick<BackupSpec, "repository" | "secretEnv" | "sshKey"> & { readonly password: string };
  readonly run?: BackupRun;
  readonly last?: { readonly atMs: number; readonly snapshot: string; readonly bytes: number };
  /** The last trial restore that succeeded. */
  readonly verified?: { readonly atMs: number; readonly files: number; readonly bytes: number };
  /** What failed when it was done last. */
  readonly failed?: Readonly<Partial<Record<BackupWork, { readonly atMs: number; readonly message: string }>>>;
  readonly due?: Readonly<Partial<Record<"backup" | "verify", Due>>>;
};
