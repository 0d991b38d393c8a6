// Ranks nodes by what a task has to do with other services on a host. Companions (see companions.ts) are drawn
// together, and the members of a cluster of databases are kept apart. Pure.

import { findUnmetConstraint } from "../facts/nodes/node-constraints.ts";
import type { Member } from "../facts/stacks/companions.ts";
import {
  hostFoldersOf,
  isOnNetwork,
  isOnNetworkAnywhere,
  nodeOfPin,
  slotsOf,
  tiesOf,
  volumeNodesOf,
  writableHostFolders,
} from "../facts/volumes/host-folders.ts";
import { volumeNames } from "../facts/volumes/per-replica-volumes.ts";
import type { TaskTemplate } from "../model/services/service-spec.ts";
import type { State } from "../model/world.ts";
import type { NodeUsage, Score } from "./node-usage.ts";
import { hasTasksOf, type SchedulingContext } from "./scheduling-context.ts";

/** On a node that has not mounted a network file system, Docker would give the task an empty local folder. */
export function networkFolderScores({ world: { state }, request }: SchedulingContext): readonly Score[] {
  return hostFoldersOf(request)
    .filter(({ path }) => isOnNetworkAnywhere(state, path))
    .map(({ path }) => ({
      name: `lacks the network folder ${path}`,
      scoreOf: ({ status }) => Number(!isOnNetwork(status, path)),
    }));
}

/** The companions that cannot move count first, so that the others gather around them. */
export function companionScores({ world, cluster, request }: SchedulingContext): readonly Score[] {
  const companions = cluster.companionsOf(request.serviceId);
  if (companions.length === 0) return [];
  const checks = companions.map((member) => canRunOn(world.state, member));
  return [
    { name: "companions that cannot run there", scoreOf: (usage) => checks.filter((check) => !check(usage)).length },
    {
      name: "companions elsewhere",
      scoreOf: (usage) => companions.filter(({ service }) => !hasTasksOf(service, usage)).length,
    },
  ];
}

function canRunOn(state: State, { service, spec: { template } }: Member): (usage: NodeUsage) => boolean {
  const dataNodeIds = slotsOf(service).flatMap((slot) => [
    ...volumeNodesOf(state, template, slot),
    ...tiesOf(state, service, template, slot).flatMap(({ pins }) => pins.map((pin) => nodeOfPin(state, pin)?.id)),
  ]);
  return ({ node, status }) =>
    (dataNodeIds.length === 0 || dataNodeIds.includes(node.id)) &&
    findUnmetConstraint(template.placement, node, status) === undefined;
}

/** Services of one stack with the same image and separate data usually stand in for each other, as etcd's members do. */
export function peerScores({ world, cluster, request: { serviceId, template } }: SchedulingContext): readonly Score[] {
  const [own, stack] = [dataOf(template), world.state.service.get(serviceId)?.stack];
  if (own.size === 0 || stack === undefined) return [];
  const peers = cluster.members.filter(({ service, spec }) => {
    if (service.stack !== stack || service.id === serviceId) return false;
    return spec.template.container.image === template.container.image && !dataOf(spec.template).isSubsetOf(own);
  });
  const scoreOf = (usage: NodeUsage): number => peers.filter(({ service }) => hasTasksOf(service, usage)).length;
  return peers.length === 0 ? [] : [{ name: "services with the same image", scoreOf }];
}

function dataOf(template: TaskTemplate): ReadonlySet<string> {
  return new Set([...volumeNames(template, 1), ...writableHostFolders({ template })]);
}
