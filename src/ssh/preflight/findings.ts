// Defines the input and the findings of a host's preflight checks.

import type { ErrorDetail } from "#core/base/errors.ts";
import type { ClusterMembership } from "../host-files/node-file.ts";
import type { MeshSettings } from "./network-plan.ts";

/**
 * A problem found on a host. If `isBlocking` is true, the join fails. Otherwise the finding is shown as a warning.
 * `where` names the area, such as "disk".
 */
export type Finding = Pick<ErrorDetail, "kind" | "node"> & {
  readonly where: string;
  readonly isBlocking: boolean;
  readonly message: string;
  readonly hint: string;
};

export type PreflightContext = ClusterMembership & {
  readonly addressPool: string;
  readonly mesh: MeshSettings;
  /** Maps each port that is published on every node ("tcp/8100") to the name of its service. */
  readonly published: ReadonlyMap<string, string>;
  /** The host name or address at which other nodes reach the host. */
  readonly host: string;
  /** The names of the nodes in the host's site that others reach at an IPv6 address. */
  readonly ipv6NodeNames?: readonly string[] | undefined;
  /** True if the host joins with an invitation. It may then be a node already. */
  readonly isEdgeNode?: boolean;
  /** The SSH address as the user wrote it, for hints. */
  readonly sshAddress: string;
  /** The coordinator's wall clock time halfway through the preflight script. */
  readonly coordinatorTimeMs: number;
  /** The margin of error when clocks are compared. It is half of the script's duration. */
  readonly clockUncertaintyMs: number;
};
