// Defines the record of a deployment: the versions that a stack's services were asked to run together, and how that
// ended. Every change of a version makes one. Commands write them, and the control loop writes the outcome. Pure.

import type { VersionSource } from "#contract/services/service-spec.ts";
import type { ServiceId, WallMs } from "../base/ids.ts";
import type { StackEntry } from "./cluster/cluster-backup.ts";
import type { PublishedPort } from "./network/published-port.ts";
import type { NetworkSpec, ServiceMode } from "./services/service-spec.ts";

/** The deployments to which a rollback may return stay beyond this number. */
export const DEPLOYMENT_HISTORY_LIMIT = 10;

/**
 * `replaced`: the next deployment came before this one had a result. It can still get one from the services that later
 * deployments leave alone. The newest one can still succeed after a failure.
 */
export type DeploymentOutcome = "running" | "succeeded" | "failed" | "replaced";

/** Key: `<stack>/<number>`. */
export type Deployment = {
  readonly id: string;
  readonly stack: string;
  readonly number: number;
  readonly createdAtMs: WallMs;
  /** As in `ServiceVersion`. */
  readonly createdBy?: string;
  readonly person?: string;
  readonly source?: VersionSource;
  /** Set for a user's rollback, also for that of one service. */
  readonly isRollback?: true;
  /** The number of the deployment to which a rollback of the whole stack returns. */
  readonly returnsTo?: number;
  /** Sorted by name. */
  readonly services: readonly DeployedService[];
  readonly removed: readonly RemovedService[];
  /** The stack's own networks. */
  readonly networks: readonly NetworkSpec[];
  readonly outcome: DeploymentOutcome;
  /** The names of the services that made it fail. */
  readonly failedServices?: readonly string[];
  /** The backups of the data that it had written when new code came, oldest first. */
  readonly backups?: readonly UpdateBackup[];
};

/** Notes that new code was let at a stack's data, and how the data was before. */
export type UpdateBackup = {
  readonly id: string;
  readonly atMs: number;
  /** The ID of the one from before the first attempt at this update. It is its own for a first attempt. */
  readonly firstId: string;
  /** Identifies the new images and migrations of all those attempts. */
  readonly code: readonly string[];
  readonly repository: string;
  /** Absent if the update went on without a backup. */
  readonly entry?: StackEntry;
  /** Set once the stack's data has been rolled back. */
  readonly isUndone?: true;
};

export type VersionRef = { readonly id: ServiceId; readonly version: number };

export type DeployedService = VersionRef & {
  readonly name: string;
  /** Set if the deployment created, changed, restarted or retried the service. Only these count for its outcome. */
  readonly isChanged?: true;
  /** For a changed service: its version before. Absent if the deployment has added it. */
  readonly fromVersion?: number;
  /** The version to which davit has gone back by itself. */
  readonly returnedTo?: number;
  /** Why davit has removed this new service again, and brought back the one whose place it took. */
  readonly undoneBecause?: string;
  /** Set if it had left the file and still served, when only some services were changed. */
  readonly leaving?: Leaving;
  /** Set once the service is removed. */
  readonly lastRecord?: LastRecord;
  /** Absent until the service is deployed with a Compose file. */
  readonly origin?: ServiceOrigin;
};

/** `file` is the ID of the `SecretValue` that holds a Compose file. It has given the service this version and mode. */
export type ServiceOrigin = { readonly file: string; readonly version: number; readonly mode: ServiceMode };

/** The fields of a removed service with which it returns. */
export type LastRecord = {
  readonly mode: ServiceMode;
  readonly forceUpdateCount: number;
  readonly address?: string;
  readonly ports?: readonly PublishedPort[];
  readonly stopped?: true;
  readonly maintenance?: true;
  readonly job?: { readonly suspended: boolean };
  readonly completedVersions?: readonly number[];
};

export type RemovedService = VersionRef & {
  readonly name: string;
  /** Set if it had to stop first: the services that needed its data, its port, its name or its room. */
  readonly successorIds?: readonly ServiceId[];
};

/** A service that has left its stack's file serves until the rest of the deployment has succeeded. */
export type Leaving = {
  readonly awaits: readonly VersionRef[];
  /** The networks that have left the file too, and stay for this service. */
  readonly networks: readonly string[];
};
