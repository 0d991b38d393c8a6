// Keeps volumes on hold when a node is removed before davit has found their newest data. A removal does not say that the
// host is dead: users also remove a node to add its host again. Pure.

import type { Change, Cluster, Node } from "../../model/records.ts";
import type { UnreportedHost } from "../../model/volume-pin.ts";
import { findCluster, type State } from "../../model/world.ts";
import { unreportedHostOf } from "./node-data.ts";
import { mayHaveDataOf } from "../../facts/volume-users.ts";

/** This also applies to a node that has answered, because the copies are compared only when all have. */
export function awaitRemovedHost(state: State, node: Node): readonly Change[] {
  const cluster = findCluster(state);
  const isDead = node.confirmedDeadAtMs !== undefined && cluster?.deadInBackupNodeIds?.includes(node.id) !== true;
  if (cluster === undefined || isDead) return [];
  const isAfterRestore = cluster.nodesUnreportedSinceRestore !== undefined;
  const volumeIds = [...state.volume.values()]
    .filter(({ id }) => isAfterRestore || state.volumePin.get(id)?.conflict?.kind === "missing")
    .filter((volume) => mayHaveDataOf(state, volume, node))
    .map(({ id }) => id);
  const mayHaveAnyVolume = isAfterRestore && node.edge === undefined;
  if (!mayHaveAnyVolume && volumeIds.length === 0) return [];
  const host: UnreportedHost = {
    ...unreportedHostOf(node),
    port: node.address.port,
    wasRemoved: true,
    ...(!mayHaveAnyVolume && { volumeIds }),
  };
  const unreportedHosts = [...(cluster.unreportedHosts ?? []), host];
  return [{ op: "put", kind: "cluster", record: { ...cluster, unreportedHosts } }];
}

/** Ends the wait for a host. It stays in the list, so that its data is compared if it joins after all. */
export function withHostConfirmedDead(cluster: Cluster, name: string): Cluster {
  const unreportedHosts = cluster.unreportedHosts?.map((host) =>
    host.name === name ? { name, host: host.host, ...(host.site && { site: host.site }) } : host,
  );
  return { ...cluster, ...(unreportedHosts && { unreportedHosts }) };
}
