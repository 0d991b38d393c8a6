// Sends the services of a deployment to the nodes that already have files in their volumes and host folders, as after
// Docker Compose. Where that cannot be done, or somebody else still writes there, it is a danger. Pure.

import { compareText } from "../../base/compare.ts";
import type { Danger } from "../../base/errors.ts";
import { optionalField } from "../../base/optional-field.ts";
import { mayRunOn } from "../../facts/nodes/node-constraints.ts";
import { type DataNeed, dataNeedsOf, dockerNameOf, newVolumesOf } from "../../facts/stacks/data-needs.ts";
import { isGlobalService, nodesWith, pinOf } from "../../facts/volumes/copies.ts";
import { dataMountsOf, sourceOf } from "../../facts/volumes/data-mounts.ts";
import {
  folderPinsOf,
  folderTiesOf,
  isOnNetworkAnywhere,
  isPinOf,
  nodeOfPin,
  pathsOverlap,
  volumeNodesOf,
  writableHostFolders,
} from "../../facts/volumes/host-folders.ts";
import { findKnownFolder } from "../../facts/volumes/known-folders.ts";
import { mostTasksOf } from "../../facts/volumes/shared-data.ts";
import { DraftState, stateAfter } from "../../model/draft-state.ts";
import type { Change, Node, Volume } from "../../model/records.ts";
import type { FoundData } from "../../model/volumes/known-folder.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { saveFolderPins } from "../../plan/tasks/folder-pins.ts";
import { putPin } from "../../volumes/copy-list.ts";
import { makeCurrent, placerOf } from "../../volumes/make-current.ts";
import { observe } from "../../volumes/observe.ts";
import type { Command } from "../base/command.ts";
import { allowOtherWriters, otherWriterDangers } from "../volumes/other-writers.ts";
import type { DeployResult } from "./deploy-stack.ts";

/** Data that a service is to find. `volume` is absent for a host's folder. */
type Wanted = { readonly source: string; readonly volume?: Volume; readonly holders: readonly Node[] };

/** Later services build on the places of earlier ones, so the changes are applied to a draft at once. */
type Search = {
  readonly found: FoundData;
  readonly draft: DraftState;
  readonly apply: (changes: readonly Change[]) => void;
  /** The new volumes for which no service has got a node yet. */
  readonly open: Set<Volume>;
  readonly warnings: string[];
  readonly dangers: Danger[];
};

export function withFoundData<Result extends DeployResult>(found: FoundData, deploy: Command<Result>): Command<Result> {
  return (state, context) => {
    const outcome = deploy(state, { ...context, foundData: found });
    const after = stateAfter(state, outcome.changes);
    const [draft, changes] = [new DraftState(after), [...outcome.changes]];
    const apply = (added: readonly Change[]): void => {
      draft.apply(added);
      changes.push(...added);
    };
    const open = new Set(newVolumesOf(state, after));
    const search: Search = { found, draft, apply, open, warnings: [], dangers: [] };
    for (const volume of open) recordForeignCopies(search, volume);
    for (const need of dataNeedsOf(state, after, outcome.result.stack)) placeOnData(search, need);
    search.warnings.push(...[...open].flatMap((volume) => describeUnplaced(search, volume) ?? []));
    const dangers = new Map(search.dangers.map((danger) => [danger.message, danger]));
    return {
      ...outcome,
      changes,
      result: { ...outcome.result, warnings: [...outcome.result.warnings, ...search.warnings] },
      dangers: [...(outcome.dangers ?? []), ...dangers.values()],
    };
  };
}

function nodesWithFiles({ draft, found }: Search, source: string): readonly Node[] {
  return [...draft.state.node.values()]
    .filter(({ id }) => {
      const facts = found.get(id)?.get(source);
      return facts?.hasFiles === true && facts.isTemporary !== true;
    })
    .sort((a, b) => compareText(a.name, b.name));
}

/** The removal of a preview keeps a volume whose data is older than the preview. */
function recordForeignCopies(search: Search, volume: Volume): void {
  const nodeIds = nodesWithFiles(search, dockerNameOf(volume)).map(({ id }) => id);
  if (nodeIds.length === 0) return;
  if (volume.expiresAtMs !== undefined && !volume.external)
    search.apply([{ op: "put", kind: "volume", record: { ...volume, predatesPreview: true } }]);
  if (volume.perReplica !== true)
    search.apply([putPin(observe(pinOf(search.draft.state, volume.id), { kind: "foreign", nodeIds }))]);
}

/** For the volumes of replicas and of global services, and those that no service mounts. */
function describeUnplaced(search: Search, volume: Volume): string | undefined {
  const name = dockerNameOf(volume);
  const nodes = nodesWithFiles(search, name).map((node) => node.name);
  if (nodes.length === 0) return undefined;
  const use = `\`davit volume use ${name} --node ${nodes.length === 1 ? nodes.join() : "NODE"}\``;
  const advice = volume.perReplica === true ? `. To use that data, run ${use} once the service has started` : "";
  return `a Docker volume ${name} already exists on ${nodes.join(", ")}. Only a task there gets its data${advice}`;
}

function placeOnData(search: Search, need: DataNeed): void {
  const candidates = candidatesFor(search.draft.state, need);
  const all = isGlobalService(need.service) ? [] : [...wantedVolumes(search, need), ...wantedFolders(search, need)];
  const hasFiles = all.some(({ holders }) => holders.length > 0);
  const wanted = hasFiles ? all : preparedFolders(search, need, all, candidates);
  const node = chooseNode(search.draft.state, candidates, wanted);
  for (const data of wanted.filter(({ holders }) => holders.length > 0)) {
    if (data.volume !== undefined) search.open.delete(data.volume);
    if (node !== undefined && data.holders.includes(node)) useData(search, need, data, node);
    else leaveData(search, need, data, candidates);
  }
  for (const source of need.added.flatMap((mount) => (mount.readOnly ? [] : sourceOf(mount))))
    for (const { id } of node === undefined ? candidates : [node]) checkWriters(search, need, id, source);
}

/** Returns the nodes that the service's constraints and its other data allow. */
function candidatesFor(state: State, { service, spec: { template } }: DataNeed): readonly Node[] {
  const volumeNodeIds = isGlobalService(service) ? [] : volumeNodesOf(state, template);
  const ties = folderTiesOf(state, { serviceId: service.id, template, slot: 1 });
  return [...state.node.values()].filter(
    (node) =>
      node.confirmedDeadAtMs === undefined &&
      mayRunOn(state, template.placement, node) &&
      volumeNodeIds.every((id) => id === node.id) &&
      ties.every(({ pins }) => pins.some((pin) => nodeOfPin(state, pin) === node)),
  );
}

/** An external volume without files must be on the task's node too, because davit does not create it. */
function wantedVolumes(search: Search, { added }: DataNeed): readonly Wanted[] {
  const nodes = [...search.draft.state.node.values()];
  return [...search.open]
    .filter(({ name }) => added.some((mount) => sourceOf(mount) === name))
    .map((volume) => {
      const { name: source, external } = volume;
      const withFiles = nodesWithFiles(search, source);
      const withVolume = nodes.filter(({ id }) => search.found.get(id)?.get(source)?.directory !== undefined);
      const needsNode = external && withFiles.length === 0 && withVolume.length < nodes.length;
      return { source, volume, holders: needsNode ? withVolume : withFiles };
    });
}

/**
 * A replica that has written to folders looks for no others, and can only lose its own to a constraint. What another
 * stack has written under the same path is not this service's data.
 */
function wantedFolders(search: Search, { service, spec, added, isMoved }: DataNeed): readonly Wanted[] {
  const { state } = search.draft;
  const own = folderPinsOf(state).find((pin) => isPinOf(service, pin) && pin.slot === 1);
  const isTied = folderTiesOf(state, { serviceId: service.id, template: spec.template, slot: 1 }).length > 0;
  if (mostTasksOf(spec) > 1 || (own !== undefined && (isTied || !isMoved))) return [];
  const isOthers = (node: Node, path: string): boolean =>
    folderPinsOf(state).some(
      (pin) =>
        pin.stack !== service.stack && pin.nodeId === node.id && pin.paths.some((one) => pathsOverlap(one, path)),
    );
  const paths = (own === undefined ? added : dataMountsOf(spec)).filter(({ kind }) => kind === "bind").map(sourceOf);
  return [...new Set(paths)]
    .filter((path) => !isOnNetworkAnywhere(state, path))
    .map((source) => {
      const holders = nodesWithFiles(search, source).filter((node) => !isOthers(node, source));
      const last = own && nodeOfPin(state, own);
      const isAway =
        last !== undefined && !holders.includes(last) && findKnownFolder(state, last, source) !== undefined;
      return { source, holders: isAway ? [...holders, last] : holders };
    });
}

/** An owner prepares a new database's folder, such as one on a data disk, only on the host that is meant for it. */
function preparedFolders(
  { draft, found }: Search,
  { service }: DataNeed,
  all: readonly Wanted[],
  candidates: readonly Node[],
): readonly Wanted[] {
  if (candidates.length < 2 || folderPinsOf(draft.state).some((pin) => isPinOf(service, pin))) return [];
  return all
    .filter(({ volume }) => volume === undefined)
    .map(({ source }) => ({
      source,
      holders: candidates.filter(({ id }) => found.get(id)?.get(source)?.directory !== undefined),
    }))
    .filter(({ holders }) => holders.length === 1 && holders[0]?.availability === "active")
    .slice(0, 1);
}

/** Prefers the node with most of the data, then an active one, then the one with the fewest tasks. */
function chooseNode(state: State, candidates: readonly Node[], wanted: readonly Wanted[]): Node | undefined {
  const heldBy = (node: Node): number => wanted.filter(({ holders }) => holders.includes(node)).length;
  const tasksOn = ({ id }: Node): number =>
    [...state.task.values()].filter(({ nodeId, desired }) => nodeId === id && desired === "running").length;
  return candidates
    .filter((node) => heldBy(node) > 0)
    .sort(
      (a, b) =>
        heldBy(b) - heldBy(a) ||
        Number(b.availability === "active") - Number(a.availability === "active") ||
        tasksOn(a) - tasksOn(b) ||
        compareText(a.name, b.name),
    )[0];
}

function useData(search: Search, { service, spec }: DataNeed, { source, volume, holders }: Wanted, node: Node): void {
  const { state } = search.draft;
  const names = holders.map(({ name }) => name).join(", ");
  const isOnly = holders.length === 1;
  if (volume !== undefined) {
    const pin = pinOf(state, volume.id);
    // The planner sends a task to a volume's only foreign copy by itself.
    if (nodesWith(pin, "foreign").length !== 1)
      search.apply([putPin(makeCurrent(pin, [node.id], { kind: "placed", by: placerOf(service) }))]);
    const choice = `The service gets the data on ${node.name}. To choose, run \`davit volume use ${source} --node NODE\``;
    search.warnings.push(
      `a Docker volume ${source} already exists on ${names}. ${isOnly ? "The service gets that data, and runs there" : choice}`,
    );
    return;
  }
  const own = folderPinsOf(state).find((pin) => isPinOf(service, pin) && pin.slot === 1);
  if (own === undefined) {
    const place = { nodeId: node.id, nodeName: node.name, hostKey: node.hostKey };
    const owner = { service: service.name, ...optionalField("stack", service.stack), slot: 1 };
    search.apply(saveFolderPins(state, [{ ...owner, paths: writableHostFolders(spec), ...place }]));
  } else if (own.nodeId === node.id && state.task.values().some(({ serviceId }) => serviceId === service.id)) return;
  if (state.node.size === 1) return;
  const choice = `${service.name} runs on ${node.name}. To choose, give it the constraint node.hostname == NODE`;
  const fact = nodesWithFiles(search, source).includes(node) || own !== undefined ? "has files" : "exists only";
  search.warnings.push(`${source} ${fact} on ${names}. ${isOnly ? `${service.name} runs there` : choice}`);
}

/** With consent, a new volume starts empty where the service may run. */
function leaveData(search: Search, { service }: DataNeed, data: Wanted, candidates: readonly Node[]): void {
  const { source, volume, holders } = data;
  const withFiles = volume === undefined ? holders : nodesWithFiles(search, source);
  const [first] = withFiles;
  // Without a node, nothing starts.
  if (first === undefined || candidates.length === 0) return;
  if (volume !== undefined) search.apply([putPin({ ...pinOf(search.draft.state, volume.id), hasReplacedData: true })]);
  const place = `${volume === undefined ? "" : "the Docker volume "}${source} on ${withFiles.map(({ name }) => name).join(", ")}`;
  search.dangers.push({
    kind: "data_stays_on_node",
    subject: service.name,
    message: `${service.name} would start without the files in ${place}, because its constraints or its other mounts keep it elsewhere`,
    hint: `to use them, give it the constraint 'node.hostname == ${first.name}', or copy them to its node first`,
  });
}

function checkWriters(search: Search, { service }: DataNeed, nodeId: Node["id"], source: string): void {
  const dangers = otherWriterDangers(search.draft.state, search.found, nodeId, source);
  const volume = dangers.length === 0 ? undefined : volumeByName(search.draft.state, source);
  search.dangers.push(...dangers);
  if (volume === undefined) return;
  const pin = pinOf(search.draft.state, volume.id);
  search.apply([putPin(makeCurrent(pin, [nodeId], { kind: "placed", by: placerOf(service) }))]);
  search.apply(allowOtherWriters(search.draft.state, nodeId, source));
}
