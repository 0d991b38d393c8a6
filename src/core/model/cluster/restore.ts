// Defines the record of the last restore of the coordinator: the items that the nodes had but the backup lacks.
// The record is stored, because the nodes drop those items as soon as the restored coordinator connects. Types only.

import type { ServiceId } from "../../base/ids.ts";
import type { PublishedPort } from "../network/published-port.ts";
import type { ServiceRoutes } from "../network/routes.ts";

/** What a service used according to the nodes. Confined tokens of other stacks cannot take it. */
export type ServiceUses = {
  readonly hosts: readonly string[];
  readonly ports: readonly Pick<PublishedPort, "published" | "protocol">[];
  readonly networks: readonly string[];
  readonly volumes: readonly string[];
};

/** A service that the backup lacks, or whose settings on the nodes were different. A deployment clears the entry. */
export type MissingService = {
  readonly kind: "service";
  readonly name: string;
  readonly stack?: string;
  /** Set if the restored state has the service. The entry then applies only as long as the service exists. */
  readonly serviceId?: ServiceId;
  /** A sentence without a full stop. */
  readonly description: string;
  readonly uses?: ServiceUses;
  /** What the nodes get in place of a service that the restored state lacks, so that its DNS names stay taken. */
  readonly dnsSection?: ServiceRoutes;
  /** The volumes that no task may use, because the service's newest version may mount others instead. */
  readonly heldVolumes?: readonly string[];
};

/** A secret whose newest value is only on the nodes. `stack` is set if that stack's deployments send the value. */
export type MissingSecret = { readonly kind: "secret"; readonly name: string; readonly stack?: string };

/** An image that was pushed after the backup. `stack` is set if its name applies only in that stack. */
export type MissingImage = {
  readonly kind: "image";
  readonly name: string;
  readonly stack?: string;
  readonly reference: string;
};

export type MissingItem = MissingService | MissingSecret | MissingImage;

export type RestoreRecord = {
  /** When the backup was made, in ISO 8601. Absent if the coordinator kept the data that it had. */
  readonly backupTime?: string;
  /** When the restore ran. Earlier releases omit it. */
  readonly atMs?: number;
  /** Set if the restore was `davit takeover`. */
  readonly isTakeover?: true;
  /**
   * The node whose coordinator `davit takeover` replaced, if that coordinator had kept working on its own. The changes
   * that only that coordinator had are lost.
   */
  readonly replacedCoordinator?: string;
  readonly missing: readonly MissingItem[];
  /** The host name at which the nodes served the dashboard. Confined tokens cannot take it. */
  readonly dashboardHost?: string;
  /** The services and jobs that had no running task, so the nodes could not confirm their version. */
  readonly uncheckedServices: readonly string[];
  /** The nodes that did not answer, or did not list their images. */
  readonly uncheckedNodes: readonly string[];
};
