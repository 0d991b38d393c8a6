// Defines the steps of a rebuild once its coordinator runs: the new nodes take the places of the old ones, the data
// arrives piece by piece, and the record ends. Pure.

import { lastingServices } from "../../backups/cluster/data.ts";
import { DavitError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { ChangeSet } from "../../commands/base/change-set.ts";
import { type Command, eventOf, outcomeOf, unchanged, type Update } from "../../commands/base/command.ts";
import { findByNameOrId } from "../../commands/base/resolve.ts";
import { describeItem, itemsToGiveUp, rebuildOf } from "../../facts/cluster/rebuild.ts";
import { clusterOf, putCluster } from "../../facts/nodes/nodes.ts";
import { dataNodesOf, pinOf } from "../../facts/volumes/copies.ts";
import type { ClusterBackup, DataName, RepositorySettings } from "../../model/cluster/cluster-backup.ts";
import type { Rebuild, RebuildItem } from "../../model/cluster/rebuild.ts";
import { listOf, replaceList } from "../../model/lists.ts";
import type { Cluster, Node } from "../../model/records.ts";
import type { FolderPin } from "../../model/volumes/volume-pin.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { putPin } from "../../volumes/copy-list.ts";
import { makeCurrent } from "../../volumes/make-current.ts";
import { inheritedLabels } from "./successors.ts";

export type RebuildStart = RepositorySettings & {
  /** The name of the new node, by the name of the old one. Only the first request decides this. */
  readonly successors: Readonly<Record<string, string>>;
  readonly areOldHostsOff: boolean;
};

export function requireRebuild(state: State): Rebuild {
  const rebuild = rebuildOf(state);
  if (rebuild !== undefined) return rebuild;
  throw new DavitError("not_found", "this cluster is not being rebuilt");
}

export function successorOf(state: State, { oldNodes }: Rebuild, name: string | undefined): Node | undefined {
  return state.node.get(oldNodes.find((old) => old.name === name)?.successorId ?? "");
}

/** A repeat tries all that has failed again, and can end a rehearsal. */
export function startRebuild({ successors, areOldHostsOff, ...settings }: RebuildStart): Command<Rebuild> {
  return (state, { nowMs }) => {
    const before = requireRebuild(state);
    const changeSet = new ChangeSet();
    const oldNodes = before.oldNodes.map((old) => ({
      ...old,
      successorId: old.successorId ?? findByNameOrId("node", state.node.values(), successors[old.name] ?? old.name).id,
    }));
    const { isRehearsal, stoppedServiceIds: _stopped, ...rest } = before;
    const staysRehearsal = isRehearsal === true && !areOldHostsOff;
    const stoppedServiceIds = setStopped(state, changeSet, before, staysRehearsal);
    const items = before.items.map(({ reason, ...item }): RebuildItem =>
      item.state === "left_out"
        ? { ...item, reason: reason ?? "" }
        : { ...item, state: item.state === "restored" ? "restored" : "pending" },
    );
    const rebuild: Rebuild = {
      ...rest,
      ...(staysRehearsal && { isRehearsal, stoppedServiceIds }),
      hasNodes: true,
      oldNodes,
      items,
    };
    const cluster = before.hasNodes === true ? clusterOf(state) : takePlaces(state, changeSet, rebuild, nowMs);
    changeSet.addChange(
      putCluster({ ...cluster, ...(cluster.backup && { backup: { ...cluster.backup, ...settings } }), rebuild }),
    );
    return changeSet.finish(rebuild);
  };
}

/** Returns the services that the rehearsal stops. All services follow their folders, also old ones that did not. */
function setStopped(
  state: State,
  changeSet: ChangeSet,
  before: Rebuild,
  isRehearsal: boolean,
): NonNullable<Rebuild["stoppedServiceIds"]> {
  if (before.hasNodes !== true) {
    const services = lastingServices(state);
    for (const service of services)
      changeSet.replace("service", service, { ...service, keepsHostTies: true, ...(isRehearsal && { stopped: true }) });
    return services.flatMap(({ id, stopped }) => (stopped === true ? [] : id));
  }
  for (const service of lastingServices(state)) {
    const { stopped, ...started } = service;
    if (!isRehearsal && stopped === true && before.stoppedServiceIds?.includes(service.id) === true)
      changeSet.replace("service", service, started);
  }
  return before.stoppedServiceIds ?? [];
}

/** Gives the new nodes the labels and roles of the old ones, and ties the services of host data to them. */
function takePlaces(state: State, changeSet: ChangeSet, rebuild: Rebuild, nowMs: number): Cluster {
  const managerIds = new Set(
    rebuild.oldNodes.flatMap(({ isManager, successorId }) => (isManager && successorId) || []),
  );
  for (const node of state.node.values()) {
    const oldNodes = rebuild.oldNodes.filter(({ successorId }) => successorId === node.id);
    const labels = { ...inheritedLabels(node.name, oldNodes), ...node.labels };
    changeSet.replace("node", node, withRole({ ...node, labels }, managerIds));
  }
  const successorByName = (name: string | undefined): Node | undefined => successorOf(state, rebuild, name);
  for (const volume of state.volume.values()) {
    if (volume.driverOpts["device"]?.startsWith("/") !== true || isAwaitedVolume(rebuild, volume.name)) continue;
    const node = successorByName(state.removedNode.get(dataNodesOf(pinOf(state, volume.id))[0] ?? "")?.name);
    const pin = { id: volume.id, copies: [] };
    changeSet.addChange(
      putPin(node === undefined ? pin : makeCurrent(pin, [node.id], { kind: "placed", by: "tying" })),
    );
  }
  const moved = <Pin extends FolderPin>(pins: readonly Pin[]): readonly Pin[] =>
    pins.flatMap((pin) => {
      const node = successorByName(pin.nodeName);
      return node === undefined || pin.slot === 0
        ? []
        : { ...pin, nodeId: node.id, nodeName: node.name, hostKey: node.hostKey };
    });
  changeSet.addChanges([
    ...replaceList(state, "folderPin", moved(listOf(state, "folderPin"))),
    ...replaceList(state, "imageVolumePin", moved(listOf(state, "imageVolumePin"))),
    // The rebuild brings the folders back, and has its own list of those that it cannot.
    ...replaceList(state, "knownFolder", []),
  ]);
  const { backup, ...cluster } = clusterOf(state);
  const names = rebuild.oldNodes.map(({ name }) => [name, successorByName(name)?.name ?? name] as const);
  const renamed = backup && withNodeNames(backup, new Map(names), nowMs);
  return { ...cluster, ...(renamed && { backup: renamed }) };
}

function isAwaitedVolume({ items }: Rebuild, name: string): boolean {
  return items.some(({ kind, source }) => kind === "volume" && source === name);
}

/** The default manager meets the constraints for both roles, as one host for managers and workers must. */
function withRole(node: Node, managerIds: ReadonlySet<NodeId>): Node {
  if (managerIds.size === 0) return node;
  const { defaultManager: _default, ...rest } = node;
  if (!managerIds.has(node.id)) return rest;
  return managerIds.size === 1 ? { ...rest, defaultManager: "fixed" } : { ...rest, isManager: true };
}

/** The entries stay valid for the next rebuild. The data gets a new generation when it is restored. */
function withNodeNames(backup: ClusterBackup, names: ReadonlyMap<string, string>, atMs: number): ClusterBackup {
  const rename = <Data extends DataName>(data: Data): Data => ({ ...data, node: names.get(data.node) ?? data.node });
  const stacks = backup.stacks.map(({ entry, ...rest }) => {
    if (entry === undefined) return rest;
    const data = entry.data.map(({ generation: _generation, ...saved }) => rename(saved));
    return { ...rest, entry: { ...entry, data, largeFolders: (entry.largeFolders ?? []).map(rename) } };
  });
  return { ...backup, stacks, renamedNodes: [...(backup.renamedNodes ?? []), { atMs, names: [...names] }] };
}

export function itemKey({ source, node = "" }: RebuildItem): string {
  return `${node}:${source}`;
}

/** Whether a user has removed the volume or the image, or has given the volume other data. */
export function isSettledOtherwise(state: State, { kind, source }: RebuildItem): boolean {
  if (kind === "image") return !state.image.values().some(({ reference }) => reference === source);
  if (kind !== "volume") return false;
  const volume = volumeByName(state, source);
  return volume === undefined || dataNodesOf(pinOf(state, volume.id)).every((id) => state.node.has(id));
}

export function recordItem(item: RebuildItem, result: Pick<RebuildItem, "state" | "reason">): Update {
  return (state) => {
    const before = rebuildOf(state);
    const stored = before?.items.find((one) => itemKey(one) === itemKey(item));
    if (before === undefined || stored === undefined) return unchanged(undefined);
    if (stored.state === "restored" || (stored.state === result.state && stored.reason === result.reason))
      return unchanged(undefined);
    const { reason: _reason, ...rest } = stored;
    const items = before.items.map((one) => (one === stored ? { ...rest, ...result } : one));
    const changes = [putCluster({ ...clusterOf(state), rebuild: { ...before, items } })];
    const [volume, node] = [volumeByName(state, item.source), successorOf(state, before, item.node)];
    if (result.state === "restored" && item.kind === "volume" && volume && node && !isSettledOtherwise(state, item))
      changes.push(putPin(makeCurrent({ id: volume.id, copies: [] }, [node.id], { kind: "found", by: "tying" })));
    return outcomeOf(undefined, changes);
  };
}

/**
 * Returns the data that it gives up, and ends the rebuild if no other is missing. A rehearsal that lacked data goes on:
 * its end would turn on backups to the living cluster's repository. Throws `conflict` while data is still arriving.
 */
export function dismissRebuild(): Command<readonly string[]> {
  return (state) => {
    const rebuild = requireRebuild(state);
    const { hasNodes, items } = rebuild;
    const arriving = items.find((item) => item.state === "pending" && item.reason === undefined);
    if (hasNodes !== true || arriving !== undefined)
      throw new DavitError("conflict", "cannot end the rebuild: its data is not back yet", {
        hint: "run the command `davit init --from` again, which waits for it",
      });
    const { rebuild: _rebuild, ...cluster } = clusterOf(state);
    const givenUp = itemsToGiveUp(items);
    const [missing, rest] = [givenUp.map(describeItem), items.filter((item) => !givenUp.includes(item))];
    if (missing.length > 0 && (rebuild.isRehearsal === true || itemsToGiveUp(rest).length > 0))
      return outcomeOf(missing, [putCluster({ ...cluster, rebuild: { ...rebuild, items: rest } })]);
    return outcomeOf(
      missing,
      [putCluster(cluster)],
      [eventOf("cluster.rebuild_ended", cluster, "the rebuild has ended")],
    );
  };
}
