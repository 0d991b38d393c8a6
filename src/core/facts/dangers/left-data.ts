// Finds the paths at which a deployment replaces, removes or covers the volume or host folder of a service that stays,
// is renamed, or returns after its stack's removal. That is a danger if the service would start there without the data
// that it has had. Pure.

import type { Danger } from "../../base/errors.ts";
import type { Node } from "../../model/records.ts";
import type { Mount } from "../../model/services/mounts.ts";
import { isNodeLocalVolume, type ServiceSpec, type StackSpec } from "../../model/services/service-spec.ts";
import { nameInStack } from "../../model/services/stack-name.ts";
import { type FoundData, isFolderGone, isTemporaryPath } from "../../model/volumes/known-folder.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { specOf } from "../services/current-version.ts";
import { isPresent } from "../services/present.ts";
import { describeMount, hiddenPathWarnings, unmountedPathWarning } from "../volumes/changed-volumes.ts";
import { createdNodesOf } from "../volumes/copies.ts";
import { type DataMount, dataMountsOf, type EarlierMount, earlierMountsOf, sourceOf } from "../volumes/data-mounts.ts";
import { folderPinsOf, nodeOfPin } from "../volumes/host-folders.ts";
import { findKnownFolder } from "../volumes/known-folders.ts";
import { perReplicaVolumesOf } from "../volumes/per-replica-volumes.ts";
import { isConfiguration } from "../volumes/sent-files.ts";

type Findings = { readonly dangers: readonly Danger[]; readonly warnings: readonly string[] };
type Search = { readonly state: State; readonly found: FoundData; readonly stack: string };

export function findLeftData(
  state: State,
  deployed: State,
  { name: stack, services }: StackSpec,
  found: FoundData = new Map(),
): Findings {
  const search = { state, found, stack };
  const earlier = earlierMountsOf(state, stack);
  const orphaned = orphanedMounts(earlier, deployed);
  const findings = services.flatMap((spec) => {
    const { name, template } = spec;
    const { mounts } = template.container;
    const existing = state.service.values().find((service) => service.name === name);
    const own = earlier.filter(({ service }) => service === name);
    const candidates =
      existing !== undefined || own.length > 0
        ? own
        : orphaned.filter(({ mount }) => mounts.some(({ target }) => target === mount.target));
    const earlierMounts = existing ? specOf(state, existing).template.container.mounts : candidates.map(mountOf);
    return candidates.flatMap((before) => {
      const messages = describeChange(name, before.mount, earlierMounts, mounts);
      if (messages.length === 0 || !hasData(search, before)) return [];
      const after = mounts.find(({ target }) => target === before.mount.target);
      const isDanger = !before.mount.readOnly && !isChosenData(search, before, after);
      const hint = hintFor(search, deployed, spec, before.mount);
      return messages.map((message) => ({
        isDanger,
        danger: { kind: "data_left_behind", subject: name, message, hint } as const,
      }));
    });
  });
  return {
    dangers: findings.flatMap(({ isDanger, danger }) => (isDanger ? danger : [])),
    warnings: findings.flatMap(({ isDanger, danger }) => (isDanger ? [] : danger.message)),
  };
}

function mountOf({ mount }: EarlierMount): DataMount {
  return mount;
}

/** Returns the mounts of removed services whose data no other service has afterwards. */
function orphanedMounts(earlier: readonly EarlierMount[], after: State): readonly EarlierMount[] {
  const present = [...after.service.values()].filter(isPresent);
  const removed = earlier.filter(({ service }) => !present.some(({ name }) => name === service));
  if (removed.length === 0) return [];
  const used = new Set(present.flatMap((service) => dataMountsOf(specOf(after, service)).map(sourceOf)));
  return removed.filter(({ mount }) => !mount.readOnly && !used.has(sourceOf(mount)));
}

function describeChange(
  service: string,
  before: DataMount,
  earlierMounts: readonly Mount[],
  mounts: readonly Mount[],
): readonly string[] {
  const after = mounts.find(({ target }) => target === before.target);
  if (after?.kind !== "volume" && after?.kind !== "bind")
    return [unmountedPathWarning(service, before, mounts) ?? []].flat();
  const source = sourceOf(before);
  if (sourceOf(after) === source) return hiddenPathWarnings(service, before, earlierMounts, mounts);
  return [
    `${service} gets ${describeMount(after)} instead of ${source} at ${before.target}. Its data so far stays in ${source}, and is not copied`,
  ];
}

function hasData(search: Search, { service, mount }: EarlierMount): boolean {
  if (mount.kind === "volume") return volumeHasData(search.state, mount.volume);
  const path = sourceOf(mount);
  return nodesOf(search, service).some((node) => {
    const [known, facts] = [findKnownFolder(search.state, node, path), search.found.get(node.id)?.get(path)];
    // The owner may have renamed the folder on the host, and mistyped its new name.
    const isAway = known !== undefined && (facts === undefined || isFolderGone(known.directory, facts));
    return isAway || (facts?.hasFiles === true && facts.isTemporary !== true);
  });
}

function volumeHasData(state: State, name: string): boolean {
  const volume = volumeByName(state, name);
  if (volume === undefined || isConfiguration(state, volume)) return false;
  if (!isNodeLocalVolume(volume)) return true;
  return [volume, ...perReplicaVolumesOf(state, volume)].some(
    ({ id }) => createdNodesOf(state.volumePin.get(id)).length > 0,
  );
}

/** Whether the owner has chosen other data that exists, as after a restore or a copy by hand. */
function isChosenData(search: Search, before: EarlierMount, after: Mount | undefined): boolean {
  if ((after?.kind !== "volume" && after?.kind !== "bind") || sourceOf(after) === sourceOf(before.mount)) return false;
  const source = sourceOf(after);
  if (after.kind === "volume" && volumeHasData(search.state, source)) return true;
  // A service stays on the node of its earlier folder. Otherwise it goes where the files are.
  const staysOnNode = before.mount.kind === "bind" && after.kind === "bind";
  const nodeIds = staysOnNode ? nodesOf(search, before.service).map(({ id }) => id) : [...search.found.keys()];
  return !isTemporaryPath(source) && nodeIds.some((id) => search.found.get(id)?.get(source)?.hasFiles === true);
}

/** Returns the nodes on which the service has written to folders. A global service has no pins. */
function nodesOf({ state, stack }: Search, service: string): readonly Node[] {
  const pinned = folderPinsOf(state).filter((pin) => pin.service === service && pin.stack === stack);
  if (pinned.length > 0) return pinned.flatMap((pin) => nodeOfPin(state, pin) ?? []);
  return [...state.task.values()].flatMap(({ serviceId, nodeId }) =>
    state.service.get(serviceId)?.name === service ? (state.node.get(nodeId ?? "") ?? []) : [],
  );
}

/** Returns the line of the Compose file that keeps the data. */
function hintFor(
  { state, stack }: Search,
  deployed: State,
  { name, template }: ServiceSpec,
  before: DataMount,
): string {
  const keyOf = (fullName: string): string => nameInStack({ name: fullName, stack });
  const { mounts } = template.container;
  const old = before.kind === "volume" ? volumeByName(state, before.volume) : undefined;
  const after = mounts.find(({ target }) => target === before.target);
  const next = after?.kind === "volume" ? volumeByName(deployed, after.volume) : undefined;
  if (after !== undefined && (after.kind === "volume" || after.kind === "bind") && sourceOf(after) === sourceOf(before))
    return `to keep the data, take the new mount below ${before.target} out of the volumes of ${keyOf(name)}`;
  if (
    old !== undefined &&
    next !== undefined &&
    (old.folder ?? next.folder) === undefined &&
    !old.external &&
    !next.external
  )
    return `to keep the data, give the volume ${keyOf(next.name)} the line 'name: ${old.name}'`;
  const source = old === undefined ? sourceOf(before) : (old.folder?.path ?? keyOf(old.name));
  return `to keep the data, give ${keyOf(name)} the mount '${source}:${before.target}' again`;
}
