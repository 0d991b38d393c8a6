// Removes from a rebuilt cluster's state all that belongs to the old hosts, or that would make it contact one. Pure.

import { copiesWith, dataNodesOf } from "../../facts/volumes/copies.ts";
import type { RebuildItem } from "../../model/cluster/rebuild.ts";
import type { RemovedNode } from "../../model/nodes/host-leftovers.ts";
import type { Change, Cluster, RecordKind } from "../../model/records.ts";
import type { VolumePin } from "../../model/volumes/volume-pin.ts";
import type { State } from "../../model/world.ts";

const DROPPED_KINDS = [
  "node",
  "nodeStatus",
  "removedNode",
  "volumeDeletion",
  "volumeTransfer",
  "volumeReplica",
  "volumePin",
  "restoreWait",
  "unreportedHost",
  "removedVolume",
  "stagingLeftover",
  "unfinishedMove",
  "dataRollback",
  "invitation",
] as const satisfies readonly RecordKind[];

export function withoutOldHosts(cluster: Cluster): Cluster {
  const { clock: _clock, restore: _restore, lostStandby: _lost, acceptsMissingWitness: _accepts, ...rest } = cluster;
  return rest;
}

/**
 * A volume whose data must return stays on its old node, as after `davit node rm --force`. So nothing starts with it
 * empty, and the usual commands can replace or give up its data.
 */
export function forgetOldHosts(state: State, items: readonly RebuildItem[], nowMs: number): readonly Change[] {
  const pins = [...state.volumePin.values()].flatMap((pin): readonly VolumePin[] => {
    const volume = state.volume.get(pin.id);
    const isAwaited =
      items.some(({ source }) => source === volume?.name) || volume?.driverOpts["device"]?.startsWith("/");
    const [nodeId, ...others] = dataNodesOf(pin);
    if (isAwaited !== true || others.length > 0) return [];
    return [{ id: pin.id, copies: copiesWith(pin, "current").filter((copy) => copy.nodeId === nodeId) }];
  });
  const holders = [...state.node.values(), ...state.removedNode.values()].filter(({ id }) =>
    pins.some((pin) => dataNodesOf(pin).includes(id)),
  );
  const removed = holders.map(({ id, name }): RemovedNode => {
    const site = state.node.get(id)?.edge?.site;
    // Without an address or a key, no new host is taken for this one.
    const host = { address: { host: "", port: 0 }, hostKey: "", jump: [] };
    return {
      id,
      name,
      ...host,
      removedAtMs: nowMs,
      ...(site === undefined ? { hasRejoinedWithoutData: true } : { site }),
    };
  });
  return [
    ...DROPPED_KINDS.flatMap((kind) => [...state[kind].keys()].map((id): Change => ({ op: "delete", kind, id }))),
    ...[...state.node.values()].map(({ subnet }): Change => ({
      op: "put",
      kind: "quarantinedAddress",
      record: { id: subnet },
    })),
    ...removed.map((record): Change => ({ op: "put", kind: "removedNode", record })),
    ...pins.map((record): Change => ({ op: "put", kind: "volumePin", record })),
    ...[...state.volume.values()].flatMap(({ id, originalName }): readonly Change[] =>
      originalName === undefined ? [] : [{ op: "delete", kind: "volume", id }],
    ),
    ...[...state.volumeBackup.values()].map(
      ({ run: _run, stagedRestore: _staged, nextRuns: _nextRuns, lastBackup, ...record }): Change => ({
        op: "put",
        kind: "volumeBackup",
        record: { ...record, ...(lastBackup && { lastBackup: { ...lastBackup, mayBeOutdated: true } }) },
      }),
    ),
  ];
}
