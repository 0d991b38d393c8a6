// Explains why no node can take a service's task, and what the user can change. Pure.

import { optionalField } from "#core/base/optional-field.ts";
import { meetsConstraint, type NodeLabel, requiredLabel } from "#core/facts/nodes/constraint.ts";
import { currentVersion } from "#core/facts/services/current-version.ts";
import { volumeNames } from "#core/facts/volumes/per-replica-volumes.ts";
import type { Service, Task } from "#core/model/records.ts";
import type { TaskTemplate } from "#core/model/services/service-spec.ts";
import type { World } from "#core/model/world.ts";
import type { ClusterUsage } from "#core/place/cluster-usage.ts";
import { firstTaskPlacementFailure } from "#core/place/probe.ts";
import { downNodeOf, misplacedVolumeOf } from "#core/problems/causing-node.ts";
import { unavailableFolderHint, unavailableVolumeHint } from "./data-hint.ts";
import type { ServiceProblem } from "./service-summary.ts";

const PLACEMENT_HINT =
  "no node can take the task: change what the service asks for (replicas, constraints, resources, ports), or provide a node that meets these requirements";

/**
 * Returns a placement problem if a service has no tasks and no node could run its first one. Applies to global
 * services, and to services that are scaled to zero while idle.
 */
export function firstTaskProblem(
  world: World,
  nowMs: number,
  service: Service,
  usage: () => ClusterUsage,
): ServiceProblem | undefined {
  const { mode, idleReplicas } = service;
  const wantsTask = mode.kind === "global" || (mode.kind === "replicated" && mode.replicas > 0 && idleReplicas === 0);
  if (!wantsTask || service.stopped === true) return undefined;
  const version = currentVersion(world.state, service);
  const reason = firstTaskPlacementFailure(world, usage(), nowMs, { service, version });
  if (reason === undefined) return undefined;
  const { template } = version.spec;
  return {
    cause: "placement",
    reason,
    hint:
      unavailableVolumeHint(world, nowMs, service, volumeNames(template, 1)) ??
      unavailableFolderHint(world, { serviceId: service.id, template }) ??
      placementHint(world, service),
    ...optionalField("missingLabel", missingLabel(world, template)),
  };
}

export function placementHint(world: World, service: Service, task?: Task): string {
  const { volume, node } = misplacedVolumeOf(world, service, task) ?? {};
  if (volume !== undefined && node !== undefined)
    return `the data of ${volume.name} is on ${node.name}, which the service's constraints exclude. Change the constraints, or move the data to a node that meets them: \`davit volume move ${volume.name}\``;
  const downNode = world.state.node.get(downNodeOf(world, service, "placement", task) ?? "");
  if (downNode === undefined) return PLACEMENT_HINT;
  return `repair the node ${downNode.name}. To do without it, change what the service asks for (replicas, constraints, resources, ports), or provide another node that meets these requirements`;
}

/** Returns the first label that the template's constraints require and that no node has. */
export function missingLabel({ state }: World, template: TaskTemplate | undefined): NodeLabel | undefined {
  const nodes = [...state.node.values()];
  return template?.placement.constraints
    .filter((constraint) => !nodes.some((node) => meetsConstraint(constraint, node, state.nodeStatus.get(node.id))))
    .map(requiredLabel)
    .find((label) => label !== undefined);
}
