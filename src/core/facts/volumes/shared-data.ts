// Finds the volumes and host folders to which several replicas of a service would write, and tells which of them are the
// directory of a database server. Only the nodes can see that. Pure.

import { deepEqual } from "../../base/canonical.ts";
import type { NodeId } from "../../base/ids.ts";
import type { Service, Task } from "../../model/records.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { DataPlace, FoundDatabase } from "../../model/volumes/database-files.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { specOf } from "../services/current-version.ts";
import { isPresent } from "../services/present.ts";
import { dataNodesOf, isGlobalService } from "./copies.ts";
import { folderPinsOf, isOnNetworkAnywhere, isPinOf } from "./host-folders.ts";
import { localDataOf } from "./local-data.ts";

/** Returns what a node has last found in a place. */
export type DatabaseLookup = (nodeId: NodeId, place: DataPlace) => FoundDatabase | undefined;

/** A place that all replicas of a service mount. `nodeIds` may have its files, and `tasks` are meant to run. */
export type CommonData = {
  readonly service: Service;
  readonly spec: ServiceSpec;
  readonly place: DataPlace;
  readonly nodeIds: readonly NodeId[];
  readonly tasks: readonly Task[];
  /** Another service that would run the same program there. */
  readonly twin?: Service;
};

export function placeKeyOf({ source, subpath = "" }: DataPlace): string {
  return `${source}:${subpath}`;
}

/** A global service counts as one task, because it has a separate volume on each node. */
export function mostTasksOf({ mode, autoscale }: ServiceSpec): number {
  if (mode.kind === "replicated") return autoscale?.max ?? mode.replicas;
  return mode.kind === "replicated-job" ? Math.min(mode.concurrency, mode.completions) : 1;
}

export function commonDataOf(state: State): readonly CommonData[] {
  const entries = [...state.service.values()].flatMap((service) => {
    const spec = specOf(state, service);
    return isGlobalService(service) ? [] : commonPlacesOf(state, spec).map((place) => ({ service, spec, place }));
  });
  if (entries.length === 0) return [];
  const tasksByService = Map.groupBy(
    state.task.values().filter(({ desired, nodeId }) => desired === "running" && nodeId !== undefined),
    ({ serviceId }) => serviceId,
  );
  return entries.map(({ service, spec, place }) => {
    const tasks = tasksByService.get(service.id) ?? [];
    const holders =
      place.kind === "volume"
        ? dataNodesOf(state.volumePin.get(volumeByName(state, place.source)?.id ?? ""))
        : folderPinsOf(state).flatMap((pin) => (isPinOf(service, pin) ? pin.nodeId : []));
    return {
      service,
      spec,
      place,
      tasks,
      nodeIds: [...new Set([...holders, ...tasks.flatMap(({ nodeId }) => nodeId ?? [])])],
    };
  });
}

function commonPlacesOf(state: State, { name, template }: ServiceSpec): readonly DataPlace[] {
  const { container, placement, ports } = template;
  const isAloneOnNode =
    placement.maxPerNode === 1 ||
    placement.antiAffinity?.some(({ service, required }) => required && service === name) === true ||
    ports.some(({ mode, published }) => mode === "host" && published.from > 0 && published.from === published.to);
  return container.mounts.flatMap((mount): readonly DataPlace[] => {
    const source = localDataOf({ mounts: [mount] })[0]?.source;
    if (source === undefined || source.includes("{{")) return [];
    if (mount.kind === "volume")
      return mount.perReplica === true ? [] : [{ kind: "volume", source, subpath: mount.subpath }];
    return isAloneOnNode && !isOnNetworkAnywhere(state, source) ? [] : [{ kind: "hostFolder", source }];
  });
}

/**
 * Returns the places that more tasks may share after a change than before it. The change asks for all replicas of the
 * services in `names`, also for those that have waited so far.
 */
export function dataWithMoreWriters(before: State, after: State, names: readonly string[] = []): readonly CommonData[] {
  const all = commonDataOf(after);
  return all.flatMap((data) => {
    const { service, spec, place } = data;
    const earlierService = before.service.get(service.id);
    const earlier = earlierService && specOf(before, earlierService);
    const hadPlace =
      earlier !== undefined && commonPlacesOf(before, earlier).map(placeKeyOf).includes(placeKeyOf(place));
    const hasWaited = earlierService?.firstReplicaOnly !== undefined && names.includes(service.name);
    if (mostTasksOf(spec) > Math.max(1, hadPlace && !hasWaited ? mostTasksOf(earlier) : 0)) return data;
    const running = hadPlace ? undefined : all.find((other) => other.tasks.length > 0 && isTwin(data, other));
    return running === undefined ? [] : { ...running, twin: service };
  });
}

/** A renamed or copied service has the same image and command. One that backs up or repairs the files has not. */
function isTwin(one: CommonData, other: CommonData): boolean {
  const programOf = ({
    spec: {
      template: {
        container: { image, entrypoint, command },
      },
    },
  }: CommonData): unknown => [image.replace(/[:@][^/]*$/, ""), entrypoint, command];
  return (
    one.service !== other.service &&
    [one, other].every(({ service }) => isPresent(service)) &&
    placeKeyOf(one.place) === placeKeyOf(other.place) &&
    deepEqual(programOf(one), programOf(other))
  );
}

/** Returns the places of a running service that its one-off container mounts too. */
export function dataSharedWithOneOff(state: State, oneOff: Service): readonly CommonData[] {
  const keys = commonPlacesOf(state, specOf(state, oneOff)).map(placeKeyOf);
  return commonDataOf(state).filter(
    ({ service, place, tasks }) =>
      service.id === oneOff.oneOffSourceId &&
      service.mode.kind === "replicated" &&
      keys.includes(placeKeyOf(place)) &&
      tasks.some(({ id }) => state.taskStatus.get(id)?.state === "running"),
  );
}

/** Returns words such as "the PostgreSQL data in volume shop_db", or undefined if the place has no database. */
export function describeDatabase({ spec, place, nodeIds }: CommonData, lookup: DatabaseLookup): string | undefined {
  const { env, hostname = "" } = spec.template.container;
  // With a setting such as PGDATA=/data/{{.Task.Slot}}, each replica has a folder of its own.
  const mayHaveOwnFolder = [...Object.values(env), hostname].some((value) => /\{\{\s*\.Task\./.test(value));
  const found = nodeIds
    .flatMap((id) => lookup(id, place) ?? [])
    .find(({ isNested }) => !(isNested && mayHaveOwnFolder));
  return found && `the ${found.server} data in ${place.kind === "volume" ? "volume " : ""}${place.source}`;
}
