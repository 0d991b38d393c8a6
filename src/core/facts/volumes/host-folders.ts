// Tells which mounts of a host's folders hold a service's data, and to which nodes they tie a task. The planner notes
// where each replica writes. These pins outlive their services, as the folders do. Pure.

import { listOf } from "../../model/lists.ts";
import type { Node, NodeStatus, Service } from "../../model/records.ts";
import type { Constraint, ServiceSpec, TaskTemplate } from "../../model/services/service-spec.ts";
import type { FolderPin } from "../../model/volumes/volume-pin.ts";
import { type State, versionKey } from "../../model/world.ts";
import { confinedPatternsOf } from "../access/confined-stacks.ts";
import { formerNamesOf, isPattern, meetsByName } from "../nodes/constraint.ts";
import { findUnmetConstraint } from "../nodes/node-constraints.ts";
import { type Sidecar, sidecarsByMainId } from "../services/sidecars.ts";
import { dataNodesOf, isGlobalService } from "./copies.ts";
import { findImageVolumePin, imageVolumePinsOf, tyingImagePaths } from "./image-volumes.ts";
import { isSystemPath, plainPath } from "./local-data.ts";
import { volumeNames } from "./per-replica-volumes.ts";

export type HostFolder = { readonly path: string; readonly target: string; readonly readOnly: boolean };
type Mounter = Pick<ServiceSpec, "template" | "unpinned">;

/** Returns the service's bind mounts, except for those in `x-davit.unpinned`. */
export function pinnedBindMounts({ template, unpinned = [] }: Mounter): readonly HostFolder[] {
  return template.container.mounts.flatMap((mount) =>
    mount.kind !== "bind" || unpinned.includes(plainPath(mount.target))
      ? []
      : { path: plainPath(mount.source), target: mount.target, readOnly: mount.readOnly },
  );
}

export function hostFoldersOf(spec: Mounter): readonly HostFolder[] {
  return pinnedBindMounts(spec).filter(({ path }) => !isSystemPath(path));
}

export function writableHostFolders(spec: Mounter): readonly string[] {
  return hostFoldersOf(spec).flatMap(({ path, readOnly }) => (readOnly ? [] : path));
}

export function isWithin(path: string, folder: string): boolean {
  return `${path}/`.startsWith(`${folder}/`);
}

/** Whether the mounts of two services have files in common. A placeholder gives each service a folder of its own. */
export function pathsOverlap(a: string, b: string): boolean {
  return !`${a}${b}`.includes("{{") && (isWithin(a, b) || isWithin(b, a));
}

export function isOnNetwork(status: NodeStatus | undefined, path: string): boolean {
  return status?.networkMounts?.some((mount) => isWithin(path, mount)) === true;
}

export function isOnNetworkAnywhere(state: State, path: string): boolean {
  return state.nodeStatus.values().some((status) => isOnNetwork(status, path));
}

/** A confined stack must neither steer the services of another stack, nor learn where they are. */
export function mayAffectEachOther(state: State, a: string | undefined, b: string | undefined): boolean {
  return a === b || [a, b].every((stack) => confinedPatternsOf(state, stack).length === 0);
}

export function folderPinsOf(state: State): readonly FolderPin[] {
  return listOf(state, "folderPin");
}

/** All tasks of a job count as one replica, because each run is to find the files of the earlier ones. */
export function pinSlotOf({ mode }: Service, slot: number | undefined): number {
  return mode.kind === "replicated" ? (slot ?? 1) : 1;
}

export function isPinOf({ name, stack }: Service, pin: FolderPin): boolean {
  return pin.service === name && pin.stack === stack;
}

/** A removed host has a new ID when it joins again. Its key alone does not identify it, because clones share theirs. */
export function nodeOfPin(state: State, { nodeId, nodeName, hostKey }: FolderPin): Node | undefined {
  return state.node.get(nodeId) ?? state.node.values().find((one) => one.name === nodeName && one.hostKey === hostKey);
}

export function currentSpecOf(state: State, { id, version }: Service): ServiceSpec | undefined {
  return state.serviceVersion.get(versionKey(id, version))?.spec;
}

/** A task can run only on the node of one of the `pins`. `service` mounts the folder, and may be the task's sidecar. */
export type FolderTie = HostFolder & { readonly service: string; readonly pins: readonly FolderPin[] };

export type TiedTask = { readonly serviceId: string; readonly template: TaskTemplate; readonly slot?: number };

/** Returns the ties of a task and of its sidecars. */
export function folderTiesOf(state: State, task: TiedTask, sidecars?: readonly Sidecar[]): readonly FolderTie[] {
  const { serviceId, template, slot } = task;
  const service = state.service.get(serviceId);
  if (
    service === undefined ||
    folderPinsOf(state).length + imageVolumePinsOf(state).length === 0 ||
    isGlobalService(service)
  )
    return [];
  const members = [{ service, template }, ...(sidecars ?? sidecarsByMainId(state).get(serviceId) ?? [])]
    .filter((one) => one.service.keepsHostTies === true)
    .map((one) => ({ ...one, template: { ...one.template, placement: template.placement } }));
  const ties = members.flatMap((one) => tiesOf(state, one.service, one.template, slot));
  if (ties.length > 0 || members.some((one) => isPlacedOtherwise(state, one.template))) return ties;
  return members.flatMap((one) => imageTiesOf(state, one.service, one.template));
}

/** Whether something else decides the task's node. An image's volume must not keep it from following a promoted copy. */
export function isPlacedOtherwise(state: State, template: TaskTemplate): boolean {
  const { constraints, with: leader } = template.placement;
  return leader !== undefined || namesOneNode(constraints) || volumeNodesOf(state, template).length > 0;
}

/** Returns the ties of a single replica to the volumes that its image declares. */
export function imageTiesOf(state: State, service: Service, template: TaskTemplate): readonly FolderTie[] {
  const pin = findImageVolumePin(state, service.id, 1);
  const spec = pin && currentSpecOf(state, service);
  if (pin === undefined || spec === undefined) return [];
  if (isPlacedOtherwise(state, template) || isExcludedByName(state, template.placement.constraints, pin)) return [];
  const paths = tyingImagePaths({ ...spec, template, mode: service.mode }, pin.paths);
  return paths.map((path) => ({ path, target: path, readOnly: false, service: service.name, pins: [pin] }));
}

/**
 * A replica stays where it has written. Any other task goes where other services write to its folders, unless its
 * volume or its constraints keep it elsewhere. A user overrules both by naming nodes in a constraint.
 */
export function tiesOf(state: State, service: Service, template: TaskTemplate, slot?: number): readonly FolderTie[] {
  const { constraints } = template.placement;
  const folders = hostFoldersOf({ ...currentSpecOf(state, service), template });
  if (folders.length === 0 || namesOneNode(constraints) || followsSecondCopy(state, template, slot)) return [];
  const pins = folderPinsOf(state).filter((pin) => !isExcludedByName(state, constraints, pin));
  const own = pins.find((pin) => isPinOf(service, pin) && pin.slot === pinSlotOf(service, slot));
  const written = folders.filter(({ readOnly }) => !readOnly);
  if (own !== undefined && written.length > 0) {
    const local = written.filter(({ path }) => !isOnNetwork(state.nodeStatus.get(own.nodeId), path));
    return local.map((folder) => ({ ...folder, service: service.name, pins: [own] }));
  }
  if (volumeNodesOf(state, template, slot).length > 0) return [];
  return folders.flatMap((folder) => {
    const shared = pinsOfOthers(state, service, folder.path, pins).filter((pin) => {
      const node = nodeOfPin(state, pin);
      return !node || findUnmetConstraint(template.placement, node, state.nodeStatus.get(node.id)) === undefined;
    });
    const isShare = shared.length > 0 && isOnNetworkAnywhere(state, folder.path);
    return shared.length === 0 || isShare ? [] : { ...folder, service: service.name, pins: shared };
  });
}

/** A volume with a second copy decides alone where its task runs. Otherwise no node could take that copy. */
function followsSecondCopy(state: State, template: TaskTemplate, slot = 1): boolean {
  const names = volumeNames(template, slot);
  return state.volume
    .values()
    .some(({ id, name, copy }) => copy && names.includes(name) && dataNodesOf(state.volumePin.get(id)).length > 0);
}

/** Returns the pins of other services that write to the path. Those of removed services count only if none does. */
function pinsOfOthers(state: State, service: Service, path: string, pins: readonly FolderPin[]): readonly FolderPin[] {
  const overlaps = (paths: readonly string[]): boolean => paths.some((other) => pathsOverlap(path, other));
  const { current = [], removed = [] } = Object.groupBy(
    pins.filter((pin) => overlaps(pin.paths) && mayAffectEachOther(state, service.stack, pin.stack)),
    (pin) => {
      const owner = state.service.values().find((one) => isPinOf(one, pin));
      const spec = owner && currentSpecOf(state, owner);
      if (owner === undefined || spec === undefined) return nodeOfPin(state, pin) ? "removed" : "unused";
      const isInUse = slotsOf(owner).includes(pin.slot) && overlaps(writableHostFolders(spec));
      return isInUse && !isExcludedByName(state, spec.template.placement.constraints, pin) ? "current" : "unused";
    },
  );
  return current.length > 0 ? current.filter((pin) => !isPinOf(service, pin)) : removed;
}

/** Returns the slots that can have a pin. A service that is scaled to zero keeps its first. */
export function slotsOf(service: Service): readonly number[] {
  const count = service.mode.kind === "replicated" ? Math.max(service.mode.replicas, 1) : 1;
  return isGlobalService(service) ? [] : Array.from({ length: count }, (_, index) => index + 1);
}

/** Returns the nodes with the data of a task's volumes. */
export function volumeNodesOf(state: State, template: TaskTemplate, slot = 1): readonly string[] {
  const names = volumeNames(template, slot);
  if (names.length === 0) return [];
  return [...state.volume.values()].flatMap(({ id, name }) =>
    names.includes(name) ? dataNodesOf(state.volumePin.get(id)) : [],
  );
}

export function namesOneNode(constraints: readonly Constraint[]): boolean {
  return constraints.some(
    ({ attribute, operator, value }) =>
      (attribute === "node.hostname" || attribute === "node.id") && operator === "==" && !isPattern(value),
  );
}

/** Other constraints end no tie, because a change of a node's labels must not take a service from its data. */
export function isExcludedByName(state: State, constraints: readonly Constraint[], pin: FolderPin): boolean {
  const formerNames = formerNamesOf(state.node.get(pin.nodeId) ?? { labels: {} });
  return constraints.some((one) => one.attribute === "node.hostname" && !meetsByName(one, pin.nodeName, formerNames));
}

/** Returns the names of the nodes to which the service's own mounts tie its tasks, or would with `keepsHostTies`. */
export function folderNodeNamesOf(state: State, service: Service, { template }: ServiceSpec): readonly string[] {
  const slots = hostFoldersOf({ template }).length === 0 ? [] : slotsOf(service);
  const folderTies = slots.flatMap((slot) => tiesOf(state, service, template, slot));
  const ties = folderTies.length > 0 ? folderTies : imageTiesOf(state, service, template);
  return [...new Set(ties.flatMap(({ pins }) => pins.map(({ nodeName }) => nodeName)))].sort();
}

export function unpinnedLine(folders: readonly Pick<HostFolder, "target">[]): string {
  return `x-davit.unpinned: [${[...new Set(folders.map(({ target }) => target))].join(", ")}]`;
}
