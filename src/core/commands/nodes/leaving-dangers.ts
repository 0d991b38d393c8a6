// Finds the dangers of draining or removing a node. It places the node's tasks on the other nodes as the planner would,
// one after the other, so that it also notices services that lack room only together. Pure.

import { entriesOf, selectionOf } from "../../backups/cluster/entries.ts";
import { nodeWithClusterBackups, nodeWithRepository } from "../../backups/protection/own-node.ts";
import { backupRecordOf } from "../../backups/volume-backups.ts";
import { byName } from "../../base/compare.ts";
import type { Danger } from "../../base/errors.ts";
import { isLost } from "../../facts/nodes/nodes.ts";
import { isEdgeNode } from "../../facts/nodes/sites.ts";
import { currentVersion, specOf } from "../../facts/services/current-version.ts";
import { isCompleted } from "../../facts/services/tasks.ts";
import { dataNodesOf, isDataMissing, isGlobalService, pinOf } from "../../facts/volumes/copies.ts";
import { placeOf } from "../../facts/volumes/local-data.ts";
import { isConfiguration } from "../../facts/volumes/sent-files.ts";
import { dataOf } from "../../facts/volumes/task-data.ts";
import { volumeReplicaOf } from "../../facts/volumes/volume-replicas.ts";
import type { Node, Service, Task, Volume } from "../../model/records.ts";
import { desiredReplicas } from "../../model/scale.ts";
import { copyState, type State, type World } from "../../model/world.ts";
import { ClusterUsage } from "../../place/cluster-usage.ts";
import { place, planPreemption } from "../../place/place.ts";
import { firstTaskPlacementFailure, ownPlacementRequest } from "../../place/probe.ts";
import { configurationGroupOf } from "../../volumes/configuration-groups.ts";
import { leftFolderDangers } from "../volumes/switch-dangers.ts";
import { volumesOnlyOn } from "./node-data.ts";

/** `movedVolumes` is given if the user moves the node's volumes first. It names those that can move. */
export function drainDangers(
  world: World,
  nowMs: number,
  node: Node,
  movedVolumes?: readonly string[],
): readonly Danger[] {
  return node.availability === "drain" ? [] : serviceDangers(world, nowMs, node, movedVolumes);
}

function serviceDangers(world: World, nowMs: number, node: Node, movedVolumes?: readonly string[]): readonly Danger[] {
  // The tasks of an edge node keep running while its link is down.
  if (isEdgeNode(node) ? node.confirmedDeadAtMs !== undefined : isLost(world, node.id)) return [];
  const { state } = world;
  const after = worldWithout(world, node, movedVolumes ?? []);
  const services = [...state.service.values()].filter((one) => one.oneOffSourceId === undefined).sort(byName);
  const { stopping, moving } = placeElsewhere(world, after, nowMs, node, services);
  const reasons = new Map([...stopping, ...idleServicesWithoutNode(world, after, nowMs, services)]);
  const moveHint =
    movedVolumes === undefined
      ? `move the data first: \`davit node drain ${node.name} --move-volumes\``
      : "remove what keeps its volumes from moving";
  const stopDangers = services.flatMap((service) => {
    const partner = services.find(({ name }) => name === specOf(state, service).template.placement.with);
    const follows = partner !== undefined && reasons.has(partner) && moving.includes(service);
    const reason = follows ? `it must run with ${partner.name}` : reasons.get(service);
    return reason === undefined ? [] : stopDanger(after.state, service, node, reason, moveHint);
  });
  return [...stopDangers, ...leftFolderDangers(state, moving, node)];
}

/** `volumes` names the loss of the node's volumes, which `checkDeletion` judges. */
export function removalDangers(
  world: World,
  nowMs: number,
  node: Node,
  {
    volumes: deletesVolumes = false,
    force = false,
  }: { readonly volumes?: boolean | undefined; readonly force?: boolean | undefined },
): readonly Danger[] {
  const isReady = world.presence.get(node.id) === "ready";
  const { state } = world;
  const volumes = [...state.volume.values()].sort(byName);
  const danger = (
    list: readonly { readonly name: string }[],
    what: string,
    hint: (first: string) => string,
  ): readonly Danger[] =>
    list.slice(0, 1).map(({ name }) => ({
      kind: "data_stays_on_node",
      subject: node.name,
      message: `${what} ${list.map((one) => one.name).join(", ")} would stay on the host of ${node.name}, outside the cluster`,
      hint: `${isReady ? "" : "wait until the host is back, and "}${hint(name)}`,
    }));
  const isInUse = (volume: Volume): boolean => volume.originalName === undefined && !isConfiguration(state, volume);
  const hasBackupsHere = (volume: Volume): boolean =>
    volume.backup !== undefined &&
    backupRecordOf(state, volume.id).lastBackup !== undefined &&
    nodeWithRepository(state, volume.backup, volume) === node.id;
  const hasClusterBackups = nodeWithClusterBackups(state) === node.id && entriesOf(selectionOf(state)).length > 0;
  // Nothing can be saved from a host that its owner has given up. Otherwise the removal goes on when the host is back.
  const dataDangers =
    !isReady && (force || node.confirmedDeadAtMs !== undefined)
      ? []
      : [
          ...danger(
            deletesVolumes ? [] : volumesOnlyOn(state, node.id).filter(isInUse),
            "the current data of",
            (name) => `move the data first, as with \`davit volume move ${name}\``,
          ),
          ...danger(
            deletesVolumes ? [] : volumes.filter((volume) => hasLastCopyOn(world, volume, node)),
            "the second copy, which may be all that is left of",
            (name) => `save it first, with \`davit volume promote ${name}\` and \`davit volume move ${name}\``,
          ),
          ...danger(
            volumes.filter(hasBackupsHere),
            "the backups of",
            () => "copy their folder to another place, and name that in x-davit.backup",
          ),
          ...danger(
            hasClusterBackups ? [{ name: "all stacks" }] : [],
            "the backups of",
            () => "back up to another place first: `davit backup --to REPOSITORY`",
          ),
        ];
  return [...serviceDangers(world, nowMs, node), ...dataDangers];
}

function hasLastCopyOn({ state, presence }: World, { id }: Volume, node: Node): boolean {
  const [replica, pin] = [volumeReplicaOf(state, id), pinOf(state, id)];
  if (replica?.nodeId !== node.id || replica.snapshotAtMs === undefined) return false;
  return (
    isDataMissing(pin) || !dataNodesOf(pin).some((other) => state.node.has(other) && presence.get(other) === "ready")
  );
}

/** Volumes that have only sent files follow their services, so they tie nothing to the node. */
function worldWithout({ connecting: _connecting, ...world }: World, node: Node, moved: readonly string[]): World {
  const state = copyState(world.state);
  state.node.set(node.id, { ...node, availability: "drain" });
  for (const volume of state.volume.values())
    if (moved.includes(volume.name) || configurationGroupOf(world.state, volume)?.nodeId === node.id)
      state.volumePin.delete(volume.id);
  return { ...world, state };
}

/** A service counts as stopping only if none of its tasks is left. `moving` are those with a task that fits elsewhere. */
function placeElsewhere(
  before: World,
  after: World,
  nowMs: number,
  node: Node,
  services: readonly Service[],
): { readonly stopping: ReadonlyMap<Service, string>; readonly moving: readonly Service[] } {
  const { state } = after;
  const cluster = new ClusterUsage(state, after.routesGeneration > 0);
  const isActive = (task: Task): boolean =>
    task.desired === "running" && task.run === undefined && task.nodeId !== undefined && !isCompleted(state, task);
  const tasksByService = Map.groupBy([...state.task.values()].filter(isActive), ({ serviceId }) => serviceId);
  const findObstacle = (service: Service, task: Task): string | undefined => {
    if (isGlobalService(service)) return "it runs on no other node";
    const request = ownPlacementRequest(service, currentVersion(state, service), task.slot);
    const result = place(after, cluster, nowMs, request);
    if ("placed" in result) {
      cluster.allocate({ ...task, ...result.placed }, result.placed.nodeId);
      return undefined;
    }
    const fitsLater = result.waitsFor === "transfer" || planPreemption(after, cluster, nowMs, request) !== undefined;
    return fitsLater ? undefined : `no other node can run it: ${result.reason}`;
  };
  const [stopping, moving]: [Map<Service, string>, Service[]] = [new Map(), []];
  for (const service of services) {
    const tasks = tasksByService.get(service.id) ?? [];
    const obstacles = tasks.filter(({ nodeId }) => nodeId === node.id).map((task) => findObstacle(service, task));
    const runsElsewhere = tasks.some(({ nodeId = node.id }) => nodeId !== node.id && !isLost(before, nodeId));
    if (obstacles.includes(undefined)) moving.push(service);
    else if (obstacles[0] !== undefined && !runsElsewhere) stopping.set(service, obstacles[0]);
  }
  return { stopping, moving };
}

/** Finds the sleeping services and the jobs that could start until now, and no longer can. */
function idleServicesWithoutNode(
  before: World,
  after: World,
  nowMs: number,
  services: readonly Service[],
): ReadonlyMap<Service, string> {
  const startsByItself = (service: Service): boolean =>
    service.mode.kind === "replicated-job"
      ? specOf(before.state, service).job?.schedule !== undefined
      : service.idleReplicas !== undefined && desiredReplicas(service) === 0;
  const idle = services.filter((service) => service.stopped !== true && startsByItself(service));
  const failuresIn = (world: World): readonly (string | undefined)[] => {
    const cluster = new ClusterUsage(world.state, world.routesGeneration > 0);
    return idle.map((service) =>
      firstTaskPlacementFailure(world, cluster, nowMs, { service, version: currentVersion(world.state, service) }),
    );
  };
  const [earlier, later] = [failuresIn(before), failuresIn(after)];
  return new Map(
    idle.flatMap((service, index) =>
      earlier[index] === undefined && later[index] !== undefined
        ? [[service, `no other node can run it: ${later[index]}`] as const]
        : [],
    ),
  );
}

function stopDanger(state: State, service: Service, node: Node, reason: string, moveHint: string): Danger {
  const { name } = service;
  const data = dataOf(state, service).filter(({ nodeId, isAwaited }) => nodeId === node.id && isAwaited);
  const places = [...new Set(data.map(placeOf))].join(", ");
  const dataHint = data.every(({ kind }) => kind === "volume")
    ? moveHint
    : `davit does not move such data: copy it to another node. To start ${name} without it, deploy it with the constraint node.hostname != ${node.name}`;
  const hasData = data.length > 0 && !isGlobalService(service);
  return {
    kind: "service_stops",
    subject: name,
    message: `${name} would stop, because ${hasData ? `its data is on ${node.name}: ${places}` : reason}`,
    hint: hasData
      ? dataHint
      : `give it another node first: \`davit service explain ${name}\` shows what each one lacks`,
  };
}
