// Defines the report that a node sends before it accepts a coordinator that was restored from a backup. The node may
// have newer data than the backup, so it reports its epochs, tasks and routes. Types only.

import type { TaskAssignment } from "./assignments.ts";
import type { RoutesSection } from "./network/routes.ts";
import type { EpochHistory } from "./nodes/lease.ts";
import type { TaskStatus } from "./records.ts";
import type { ImagePush } from "./services/image.ts";

export type NodeStateReport = {
  /**
   * The epochs (starts of the coordinator) that the node has stored, oldest first. The last entry is the newest epoch
   * that the node accepted. Empty if the node never accepted a coordinator.
   */
  readonly epochHistory: EpochHistory;
  /** True if another coordinator is connected and renews the node's lease. */
  readonly hasCoordinator: boolean;
  readonly tasks: readonly TaskAssignment[];
  readonly statuses: readonly TaskStatus[];
  /** The node's routes, without secrets. */
  readonly routes: readonly RoutesSection[];
  /** The references of the pushed images that the node has. Absent if the agent is too old, or Docker does not answer. */
  readonly images?: readonly string[];
  /** The pushes that the node was told of, also of images that it does not have. Absent if the agent is too old. */
  readonly imagePushes?: readonly ImagePush[];
  /** Names of the encrypted state backups that the node stores. */
  readonly stateBackups: readonly string[];
};
