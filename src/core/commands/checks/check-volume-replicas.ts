// Validates the settings for volume replicas (`x-davit.copies`), which keep a volume's data on a second node. Pure.

import { supportsAnyPlatform } from "../../facts/nodes/constraint.ts";
import { findUnmetConstraint } from "../../facts/nodes/node-constraints.ts";
import { uncopyableReason } from "../../facts/volumes/volume-transfers.ts";
import type { StackSpec } from "../../model/services/service-spec.ts";
import { DEFAULT_REPLICA_SYNC_INTERVAL_MS } from "../../model/volumes/volume-replica.ts";
import type { State } from "../../model/world.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

/** The minimum interval between syncs. Each sync scans all files of the volume on both nodes. */
const MIN_SYNC_INTERVAL_MS = 60_000;

/** A volume's `copy` field holds its replica settings, and `everyMs` is the sync interval. */
export function validateVolumeReplicas({ services, volumes }: StackSpec): readonly ValidationError[] {
  return volumes.flatMap((volume) => {
    if (volume.copy === undefined) return [];
    const where = `volumes.${volume.name}`;
    const reason = uncopyableReason(volume);
    if (reason !== undefined) return [validationError(where, `x-davit.copies: davit cannot copy the data: ${reason}`)];
    const { everyMs: syncIntervalMs = DEFAULT_REPLICA_SYNC_INTERVAL_MS } = volume.copy;
    const isMountedByGlobalService = services.some(
      ({ mode, template }) =>
        mode.kind.startsWith("global") &&
        template.container.mounts.some((mount) => mount.kind === "volume" && mount.volume === volume.name),
    );
    return [
      ...(isMountedByGlobalService
        ? [validationError(where, "x-davit.copies: a global service has separate data on each node")]
        : []),
      ...(syncIntervalMs < MIN_SYNC_INTERVAL_MS
        ? [validationError(where, "x-davit.copy_every is too short: the minimum is 1m")]
        : []),
    ];
  });
}

/**
 * Warns if a volume requests a replica (a second copy on another node), but fewer than two nodes can run the services
 * that mount it.
 */
export function volumeReplicaWarnings(state: State, { services, volumes }: StackSpec): readonly string[] {
  return volumes.flatMap(({ name, external, copy: settings }) => {
    const belongsToAnotherStack =
      external && [...state.volume.values()].some((volume) => volume.name === name && !volume.external);
    if (settings === undefined || state.node.size === 0 || belongsToAnotherStack) return [];
    const mountingServices = services.filter(({ template }) =>
      template.container.mounts.some((mount) => mount.kind === "volume" && mount.volume === name),
    );
    const suitableNodes = [...state.node.values()].filter((node) => {
      const status = state.nodeStatus.get(node.id);
      const isActive = node.availability === "active" && node.confirmedDeadAtMs === undefined;
      return (
        isActive &&
        mountingServices.every(
          ({ template: { placement } }) =>
            supportsAnyPlatform(placement.platforms, status) &&
            findUnmetConstraint(placement, node, status) === undefined,
        )
      );
    });
    if (suitableNodes.length > 1) return [];
    const serviceNames = mountingServices.map((service) => service.name).join(", ") || "its services";
    return [`volume ${name} gets no second copy: fewer than two active nodes can run ${serviceNames}`];
  });
}
