// Finds the changes to stacks that a restored coordinator lacks, and that only the volumes on the nodes show: a service
// has changed to another volume, or a volume has got a second copy. Pure.

import { stopTasksOnFormerVolumes } from "../commands/volumes/former-volumes.ts";
import { specOf } from "../facts/services/current-version.ts";
import { tracksDataHistory } from "../facts/volumes/blocked-volumes.ts";
import { nodesUsingVolume, nodesWith, pinOf } from "../facts/volumes/copies.ts";
import { mountedTogether, mountsVolume } from "../facts/volumes/volume-users.ts";
import type { MissingService, RestoreRecord } from "../model/cluster/restore.ts";
import type { Change, Cluster, Service, Volume } from "../model/records.ts";
import type { State } from "../model/world.ts";
import { copiesOf, type Inventories } from "../volumes/inventory.ts";

type LastMounts = { readonly service: Service; readonly lastNames: readonly string[] };
type UnknownVolume = { readonly name: string; readonly stack: string; readonly usedAtMs: number };

/**
 * Adds an entry for each such change. A deployment of the stack clears it. If the user has dismissed the warnings before
 * the last node answered, only a volume that a service has certainly left brings them back, or one of `reused`, whose
 * name another stack has taken.
 */
export function withStackChanges(
  state: State,
  inventories: Inventories,
  restore: RestoreRecord | undefined,
  reused: readonly MissingService[],
): Pick<Cluster, "restore"> {
  const known = [...reused, ...findFormerMounts(state, inventories, restore)];
  if (restore === undefined) return withHolds(restore, known);
  const suspected = findChangedMounts(state, inventories, restore).filter(
    ({ name }) => !known.some((entry) => entry.name === name),
  );
  const entries = [...known, ...suspected, ...findUnknownSecondCopies(state, inventories)];
  return withHolds(restore, entries);
}

/** Returns the record of the restore with these further entries, or nothing if there are none. */
export function withHolds(
  restore: RestoreRecord | undefined,
  entries: readonly MissingService[],
): Pick<Cluster, "restore"> {
  if (entries.length === 0) return {};
  const record = restore ?? { missing: [], uncheckedServices: [], uncheckedNodes: [] };
  return { restore: { ...record, missing: [...record.missing, ...entries] } };
}

function findUnknownSecondCopies(state: State, inventories: Inventories): readonly MissingService[] {
  return [...state.volume.values()].flatMap((volume): readonly MissingService[] => {
    const { stack, copy } = volume;
    const knownNodeIds = nodesWith(pinOf(state, volume.id), "inactive");
    const hasUnknownCopy = copiesOf(inventories, volume.name).some(
      ({ nodeId, history }) => history?.role === "replica" && !knownNodeIds.includes(nodeId),
    );
    if (stack === undefined || copy !== undefined || !hasUnknownCopy) return [];
    // A volume is also copied if another volume of its service asks for that.
    if (mountedTogether(state, volume).some((id) => state.volume.get(id)?.copy !== undefined)) return [];
    const service = [...state.service.values()].find((one) => one.stack === stack && mountsVolume(state, one, volume));
    const description = `${volume.name} had a second copy, which is no longer renewed`;
    return service === undefined
      ? []
      : [{ kind: "service", name: service.name, stack, serviceId: service.id, description }];
  });
}

/**
 * Puts the volumes on hold that a service has left: its last task did not have them, and had one that the restored
 * version does not mount.
 */
function findFormerMounts(state: State, inventories: Inventories, restore?: RestoreRecord): readonly MissingService[] {
  return findLastMounts(state, inventories, restore).flatMap(({ service, lastNames }): readonly MissingService[] => {
    const { id: serviceId, name, stack } = service;
    const mounted = [...state.volume.values()].filter((volume) => mountsVolume(state, service, volume));
    const successor = lastNames.find((last) => !mounted.some((volume) => isSameMount(volume, last)));
    const heldVolumes = mounted.filter((volume) => isLeftOut(volume, lastNames)).map((volume) => volume.name);
    if (successor === undefined || heldVolumes.length === 0) return [];
    const description = `${name} last ran with ${successor}, but its restored version mounts ${heldVolumes.join(", ")}`;
    return [{ kind: "service", name, ...(stack !== undefined && { stack }), serviceId, description, heldVolumes }];
  });
}

/**
 * Stops the backup's tasks whose volumes are in neither the service's last task nor its current version. Nothing holds
 * those volumes: the stack was deployed again before their node answered, or the backup is from the middle of an update.
 */
export function stopOutdatedTasks(
  state: State,
  inventories: Inventories,
  restore: RestoreRecord | undefined,
  nowMs: number,
): readonly Change[] {
  return findLastMounts(state, inventories, restore).flatMap(({ service, lastNames }) =>
    stopTasksOnFormerVolumes(state, {
      serviceId: service.id,
      template: specOf(state, service).template,
      hasLeft: (volume) => isLeftOut(volume, lastNames),
      nowMs,
    }),
  );
}

/** Returns the volumes of each service's last task, unless a running task has shown the service's version. */
function findLastMounts(state: State, inventories: Inventories, restore?: RestoreRecord): readonly LastMounts[] {
  const starts = [...inventories.values()]
    .flatMap((inventory) => [...(inventory?.values() ?? [])])
    .flatMap(({ history }) => history?.lastStarts?.map((start) => ({ ...start, volume: history.volume })) ?? [])
    .sort((a, b) => b.atMs - a.atMs);
  const startsByService = Map.groupBy(starts, ({ service }) => service);
  return [...state.service.values()].flatMap((service) => {
    const own = startsByService.get(service.name);
    if (own === undefined || restore?.uncheckedServices.includes(service.name) === false) return [];
    return { service, lastNames: own.flatMap(({ atMs, volume }) => (atMs === own[0]?.atMs ? volume : [])) };
  });
}

function isLeftOut(volume: Volume, lastNames: readonly string[]): boolean {
  return tracksDataHistory(volume) && !lastNames.some((last) => isSameMount(volume, last));
}

/** The volumes of all replicas, such as `shop_data.1` and `shop_data.2`, come from one mount. */
function isSameMount(volume: Volume, name: string): boolean {
  return (volume.originalName ?? volume.name) === name || volume.replica?.templateName === name.replace(/\.\d+$/, "");
}

/**
 * A service without a running task cannot show its newest version. If the nodes have a volume of its stack that the
 * backup lacks, the backup's version might start on data that the service has left. So its volumes are put on hold.
 */
function findChangedMounts(state: State, inventories: Inventories, restore: RestoreRecord): readonly MissingService[] {
  const unknownVolumes = findUnknownVolumes(state, inventories);
  const lastUseMsOf = ({ name }: Volume): number =>
    Math.max(0, ...copiesOf(inventories, name).map(({ history }) => history?.usedAtMs ?? 0));
  return [...state.service.values()].flatMap((service): readonly MissingService[] => {
    const { id: serviceId, name, stack } = service;
    const [newest] = unknownVolumes.filter((one) => one.stack === stack).sort((a, b) => b.usedAtMs - a.usedAtMs);
    if (newest === undefined || !restore.uncheckedServices.includes(name)) return [];
    const heldVolumes = [...state.volume.values()]
      .filter((volume) => mountsVolume(state, service, volume) && nodesUsingVolume(state, volume).length === 0)
      .filter((volume) => lastUseMsOf(volume) <= newest.usedAtMs)
      .map((volume) => volume.name);
    const description = `${name} may have changed from ${heldVolumes.join(", ")} to another volume, because the nodes have ${newest.name}, which the backup lacks`;
    return heldVolumes.length === 0
      ? []
      : [{ kind: "service", name, stack: newest.stack, serviceId, description, heldVolumes }];
  });
}

/** Returns the volumes that the backup lacks and that have a stack's prefix, unless only other stacks have used them. */
function findUnknownVolumes(state: State, inventories: Inventories): readonly UnknownVolume[] {
  const knownNames = new Set([
    ...[...state.volume.values()].flatMap(({ name, isUnclaimed, isReconstructed }) =>
      (isUnclaimed ?? isReconstructed) === true ? [] : name,
    ),
    ...state.removedVolume.keys(),
  ]);
  const stacks = [...state.service.values()].flatMap(({ stack }) => stack ?? []).sort((a, b) => b.length - a.length);
  return [...inventories.values()]
    .flatMap((inventory) => [...(inventory?.values() ?? [])])
    .flatMap(({ name, history }) => {
      const stack = stacks.find(
        (candidate) => name.startsWith(`${candidate}_`) && (history?.stacks?.includes(candidate) ?? true),
      );
      const usedAtMs = history?.role === "primary" && history.volume === name ? history.usedAtMs : undefined;
      return knownNames.has(name) || stack === undefined || usedAtMs === undefined ? [] : { name, stack, usedAtMs };
    });
}
