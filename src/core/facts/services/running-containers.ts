// Finds the running containers of a service on connected nodes, so that the coordinator can query their agents. Pure.

import type { NodeId } from "../../base/ids.ts";
import type { ServiceVersion } from "../../model/records.ts";
import { versionKey, type World } from "../../model/world.ts";
import { isEdgeNode } from "../nodes/sites.ts";

export type RunningContainer = {
  readonly nodeId: NodeId;
  readonly containerId: string;
  readonly version: ServiceVersion;
};

/** Returns the containers by service ID, those of the main site first. */
export function runningContainersByService({
  state,
  presence,
}: World): ReadonlyMap<string, readonly RunningContainer[]> {
  const containers = [...state.task.values()].flatMap(({ id, nodeId, serviceId, specVersion, desired }) => {
    const status = state.taskStatus.get(id);
    const version = state.serviceVersion.get(versionKey(serviceId, specVersion));
    if (desired !== "running" || status?.state !== "running" || status.containerId === undefined) return [];
    if (nodeId === undefined || presence.get(nodeId) !== "ready" || version === undefined) return [];
    return [{ nodeId, containerId: status.containerId, version }];
  });
  const rankOf = ({ nodeId }: RunningContainer): number => (isEdgeNode(state.node.get(nodeId)) ? 1 : 0);
  containers.sort((a, b) => rankOf(a) - rankOf(b));
  return Map.groupBy(containers, ({ version }) => version.serviceId);
}
