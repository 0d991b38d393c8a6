// Builds the name and labels of the container for one attempt (one run) of a task. The labels let the agent identify
// its containers even if it has lost its state.

import { optionalField } from "#core/base/optional-field.ts";
import { hostnameFor } from "#core/facts/volumes/hostnames.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { gatewayOf } from "#core/model/network/subnets.ts";
import type { ContainerRequest } from "#ports/container-engine.ts";
import { ADDRESS_LABEL, findMain, MAIN_ADDRESS_LABEL, MAIN_CONTAINER_LABEL } from "./base/shared-network.ts";
import { BRIDGE, type PlanInput } from "./base/types.ts";
import { LIMITS_LABEL, limitsKey } from "./resize.ts";

export const HOSTNAME_LABEL = "davit.hostname";

/** Returns the request that creates the container for one attempt. */
export function containerRequest(input: PlanInput, assignment: TaskAssignment, attempt: number): ContainerRequest {
  const main = findMain(input, assignment);
  const { container, lastingHostname } = assignment;
  const image = input.images.get(container.image);
  const hostname = hostnameFor(lastingHostname, container, image?.kind === "present" ? image.volumes : []);
  return {
    name: containerName(assignment, input.node?.nodeName ?? "node", attempt),
    labels: {
      "davit.cluster": input.clusterId,
      "davit.node": input.nodeId,
      "davit.service": assignment.serviceName,
      "davit.service.id": assignment.serviceId,
      ...(assignment.stack === undefined
        ? {}
        : { "davit.stack": assignment.stack, "com.docker.stack.namespace": assignment.stack }),
      "davit.task": assignment.taskId,
      "davit.slot": String(assignment.slot),
      ...(assignment.run === undefined ? {} : { "davit.run": String(assignment.run) }),
      ...(assignment.isOneOff === true ? { "davit.one-off": "1" } : {}),
      "davit.version": String(assignment.specVersion),
      "davit.attempt": String(attempt),
      ...optionalField(HOSTNAME_LABEL, hostname),
      [ADDRESS_LABEL]: assignment.address,
      ...(main && { [MAIN_CONTAINER_LABEL]: main.container.id, [MAIN_ADDRESS_LABEL]: main.task.address }),
      [LIMITS_LABEL]: limitsKey(assignment.resources),
      ...(assignment.hostPorts.length === 0
        ? {}
        : { "davit.ports": assignment.hostPorts.map((port) => `${port.published}/${port.protocol}`).join(",") }),
    },
    task: hostname === undefined ? assignment : { ...assignment, container: { ...container, hostname } },
    network: BRIDGE,
    ...(input.node && { nameServer: gatewayOf(input.node.subnet) }),
    ...(main && { main: { containerId: main.container.id, task: main.task } }),
  };
}

/**
 * Returns `<service>.<slot>.<first 8 characters of the task ID>.<attempt>`. The slot is the replica's number. A task of
 * a global service has slot 0, and its name has the node's name instead.
 */
export function containerName(assignment: TaskAssignment, nodeName: string, attempt: number): string {
  return `${assignment.serviceName}.${assignment.slot === 0 ? nodeName : assignment.slot}.${assignment.taskId.slice(0, 8)}.${attempt}`;
}
