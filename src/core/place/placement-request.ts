// Defines a placement request, the plain data from which a node is chosen for a task: the task's template, its slot
// (replica number), and the nodes to use or avoid. Pure.

import type { NodeId, ServiceId } from "../base/ids.ts";
import type { Service, ServiceVersion } from "../model/records.ts";
import type { ServiceMode, TaskTemplate } from "../model/services/service-spec.ts";
import { type TemplateKey, templateKeyOf } from "./node-usage.ts";

export type PlacementRequest = {
  readonly serviceId: ServiceId;
  readonly version: number;
  /**
   * Identifies tasks with the same template. Only those tasks count for spreading, because a rollout replaces all
   * others.
   */
  readonly templateKey: TemplateKey;
  readonly template: TaskTemplate;
  readonly mode: ServiceMode;
  /** Nodes on which the task has just failed. They are used only if no other node is eligible. */
  readonly nodesToAvoid: ReadonlySet<NodeId>;
  /** Absent if the request is not for a particular slot. Co-location (`x-davit.with`) then does not apply. */
  readonly slot?: number;
  /** The node to which a task of a global service is bound. */
  readonly boundNodeId?: NodeId;
};

/** Builds the placement request for a task. The slot matters only for replicated services. */
export function placementRequest(
  { id: serviceId, mode }: Service,
  { version, spec: { template }, templateHash }: ServiceVersion,
  task: {
    readonly forceUpdateCount: number;
    readonly slot: number | undefined;
    readonly boundNodeId?: NodeId | undefined;
  },
  nodesToAvoid: ReadonlySet<NodeId>,
): PlacementRequest {
  const templateKey = templateKeyOf(serviceId, templateHash, task.forceUpdateCount);
  return {
    serviceId,
    version,
    templateKey,
    template,
    mode,
    nodesToAvoid,
    ...(task.slot === undefined || task.slot === 0 ? {} : { slot: task.slot }),
    ...(task.boundNodeId === undefined ? {} : { boundNodeId: task.boundNodeId }),
  };
}
