// Finds bound volumes, which are volumes whose data is on only one node. The services that use them stop when that node
// is drained or removed.

import type { NodeView } from "#contract/nodes/nodes.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { leavingAdvice, placeOf } from "#core/facts/volumes/local-data.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { warnOfUnmountedVolumes } from "../deploy/unmounted-volumes.ts";

export type BoundVolume = { readonly volume: VolumeView; readonly services: readonly string[] };

/**
 * Returns the volumes that are in use and have their data only on this node. Each comes with the services that use it
 * there. If a global service also mounts the volume, `tiedTo` lists the nodes whose data the other services use. Some
 * services count although they have no task now: stopped services, idle services that are scaled to zero (`asleep`),
 * scheduled jobs, and services that wait for the node.
 */
export async function findBoundVolumes(
  context: CliContext,
  { id, name, presence, availability }: NodeView,
): Promise<readonly BoundVolume[]> {
  const client = await context.client();
  const runningTasks = (await client("GET /v1/nodes/{ref}/tasks", { ref: id })).filter(
    ({ desired }) => desired === "running",
  );
  const allServices = await client("GET /v1/services");
  const globalServices = new Set(
    allServices.filter(({ mode }) => mode.kind === "global").map((service) => service.name),
  );
  const hasLostTasks = presence !== "ready" || availability === "drain";
  const idle = allServices.filter(
    ({ name: service, asleep, stopped, desired }) =>
      asleep === true || stopped === true || (hasLostTasks && desired > 0 && !globalServices.has(service)),
  );
  const scheduled = (await client("GET /v1/jobs")).filter(
    ({ mode, schedule, after }) => mode.kind === "replicated-job" && (schedule !== undefined || after.length > 0),
  );
  const servicesWithoutTasks = new Set([...idle, ...scheduled].map((service) => service.name));
  return (await client("GET /v1/volumes")).flatMap((volume) => {
    const { nodes, tiedTo } = volume;
    if (volume.isConfiguration === true) return [];
    const services = runningTasks
      .filter((task) => task.volumes.includes(volume.name))
      .map(({ service }) => service)
      .filter((service) => tiedTo === undefined || !globalServices.has(service));
    if ((tiedTo ?? nodes).includes(name))
      services.push(...(volume.services ?? []).filter((serviceName) => servicesWithoutTasks.has(serviceName)));
    if (services.length === 0 || (tiedTo ?? nodes).some((other) => other !== name)) return [];
    return [{ volume, services: [...new Set(services)].sort() }];
  });
}

/**
 * Prints the data that stays behind on a node that is about to be drained or removed: second copies, backups, volumes
 * without a service, and host folders.
 */
export async function printAffectedData(context: CliContext, node: NodeView): Promise<void> {
  const client = await context.client();
  const { name } = node;
  const readyNames = (await client("GET /v1/nodes")).flatMap((one) => (one.presence === "ready" ? one.name : []));
  const isLastCopy = ({ copy, isMissing, nodes }: VolumeView): boolean =>
    copy?.at !== undefined && (isMissing === true || !nodes.some((one) => readyNames.includes(one)));
  const { last = [], copies = [] } = Object.groupBy(
    (await client("GET /v1/volumes")).filter(({ copy }) => copy?.node === name),
    (volume) => (isLastCopy(volume) ? "last" : "copies"),
  );
  for (const { name: volume } of last)
    printInfo(
      context,
      `warning: the second copy on ${name} may be all that is left of ${volume}, whose current data is gone or on a node that is down. Before you retire the host, save it with \`davit volume promote ${volume}\` and \`davit volume move\``,
    );
  if (copies.length > 0)
    printInfo(
      context,
      `${name} has the second copy of ${namesOf(copies)}: davit makes a new one on another node, and \`davit status\` reports a problem if no node can take the copy`,
    );
  const { withBackups, unused } = await findIdleData(context, node);
  if (withBackups.length > 0)
    printInfo(
      context,
      `${name} has the backups of ${namesOf(withBackups)}, and davit does not move them. Before you retire the host, copy their folders to another place`,
    );
  for (const { name: volume, copy } of unused)
    if (copy?.at !== undefined)
      printInfo(
        context,
        `${name} has the current data of ${volume}, which no service uses. Save it with \`davit volume move\`. If the host is lost, \`davit volume promote ${volume}\` uses the second copy on ${copy.node}`,
      );
  const withoutCopy = unused.filter(({ copy }) => copy?.at === undefined);
  if (withoutCopy.length > 0)
    printInfo(
      context,
      `${name} has the only data of ${namesOf(withoutCopy)}, which no service uses. Before you retire the host, save it with \`davit volume move\` or \`davit volume export\``,
    );
  const services = await findMovingServices(context, node);
  const bound = (await findBoundVolumes(context, node)).flatMap((volume) => volume.services);
  if (node.presence === "ready")
    await warnOfUnmountedVolumes(
      context,
      services.filter((service) => !bound.includes(service.name)),
    );
  await printTiedServices(context, node);
}

async function printTiedServices(context: CliContext, { name: node }: NodeView): Promise<void> {
  const client = await context.client();
  const tied = (await client("GET /v1/services")).filter(({ folderNodes }) => folderNodes?.includes(node));
  if (tied.length === 0) return;
  const advice = tied.flatMap(({ name, hostData = [] }) =>
    hostData
      .filter((data) => data.node === node)
      .map((data) => `\n  to run ${name} elsewhere with ${placeOf(data)}, ${leavingAdvice(data)}`),
  );
  printInfo(
    context,
    `these services wait for ${node}, because their data is in its folders, which davit never moves or deletes: ${tied.map(({ name }) => name).join(", ")}${[...new Set(advice)].join("")}\n  to start one without the data, deploy it with the constraint node.hostname != ${node}`,
  );
}

/** Call it before a drain. The result tells whether configuration is still moving away, or its tasks are starting. */
export async function watchConfiguration(context: CliContext, { name }: NodeView): Promise<() => Promise<boolean>> {
  const client = await context.client();
  const names = (await client("GET /v1/volumes")).flatMap((volume) =>
    volume.isConfiguration === true && volume.nodes.includes(name) ? volume.name : [],
  );
  if (names.length === 0) return () => Promise.resolve(false);
  const listUnready = async (): Promise<readonly string[]> =>
    (await client("GET /v1/services"))
      .filter(
        ({ mode, healthy, completed = 0, desired }) => mode.kind === "replicated" && healthy + completed < desired,
      )
      .map((service) => service.name);
  const unreadyBefore = await listUnready();
  return async () => {
    const volumes = (await client("GET /v1/volumes")).filter((volume) => names.includes(volume.name));
    if (volumes.some(({ transfer }) => transfer?.from === name)) return true;
    const moved = volumes.flatMap(({ nodes, services = [] }) => (nodes.includes(name) ? [] : services));
    return (await listUnready()).some((service) => moved.includes(service) && !unreadyBefore.includes(service));
  };
}

/** Returns the names of the services that folders of the node's host tie to it. */
export async function findServicesWithFolders(context: CliContext, node: NodeView): Promise<readonly string[]> {
  const client = await context.client();
  return (await client("GET /v1/services")).flatMap(({ name, folderNodes }) =>
    folderNodes?.includes(node.name) ? name : [],
  );
}

/** Returns the services that run on the node. Leaves out global services, because they do not move to another node. */
async function findMovingServices(context: CliContext, { id }: NodeView): Promise<readonly ServiceView[]> {
  const client = await context.client();
  const tasks = (await client("GET /v1/nodes/{ref}/tasks", { ref: id })).filter(({ desired }) => desired === "running");
  return (await client("GET /v1/services")).filter(
    ({ name, mode }) => mode.kind !== "global" && tasks.some(({ service }) => service === name),
  );
}

export type Named = { readonly name: string };
type IdleData = { readonly withBackups: readonly Named[]; readonly unused: readonly VolumeView[] };

/** Returns what has its backups on this node, and the unused volumes that have data only on this node. */
export async function findIdleData(context: CliContext, { name }: NodeView): Promise<IdleData> {
  const client = await context.client();
  const [volumes, status] = await Promise.all([client("GET /v1/volumes"), client("GET /v1/status")]);
  const isHere = (repository = ""): boolean => repository.startsWith(`${name}:`);
  return {
    withBackups: [
      ...(isHere(status.backup?.repository) ? [{ name: "all stacks" }] : []),
      ...volumes.filter(
        ({ backup }) => (backup?.lastAt ?? backup?.missing) !== undefined && isHere(backup?.repository),
      ),
    ],
    unused: volumes.filter(
      ({ nodes, tiedTo = nodes, services = [], replaced }) =>
        services.length === 0 && replaced === undefined && tiedTo.join() === name,
    ),
  };
}

export function namesOf(volumes: readonly Named[]): string {
  return volumes.map(({ name }) => name).join(", ");
}

/**
 * Returns the volumes that a service mounts and whose current data is only on this node. Unlike `findBoundVolumes`, it
 * includes the volumes of services that have no task on the node, for example after an earlier drain.
 */
export async function findVolumesOnlyOnNode(context: CliContext, { name }: NodeView): Promise<readonly VolumeView[]> {
  const client = await context.client();
  return (await client("GET /v1/volumes")).filter(
    ({ nodes, tiedTo = nodes, services = [], isConfiguration }) =>
      services.length > 0 && isConfiguration !== true && tiedTo.join() === name,
  );
}

/** Formats the services and their volumes, such as "shop_db (shop_data); shop_web (shop_files)". */
export function formatBoundVolumes(volumes: readonly BoundVolume[]): string {
  return volumes.map(({ volume, services: serviceNames }) => `${serviceNames.join(", ")} (${volume.name})`).join("; ");
}
