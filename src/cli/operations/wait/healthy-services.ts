// Waits until each service that should run has all its tasks healthy, for `davit status --wait`. Other problems do not
// matter, so a script can go on to the next host although a disk is low or a backup is overdue.

import type { NodeView } from "#contract/nodes/nodes.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import type { CliContext } from "../../base/context.ts";
import { waitForOperation } from "../../base/poll.ts";

/** Returns the services that are not healthy at the timeout, each with its count of tasks, or undefined after Ctrl-C. */
export async function waitForHealthyServices(
  context: CliContext,
  timeoutMs: number,
): Promise<readonly string[] | undefined> {
  const client = await context.client();
  return await waitForOperation<readonly string[]>(context, {
    read: async () => {
      // The nodes come first, because a node that has returned has also corrected the health of its tasks.
      const doubtedIds = new Set((await client("GET /v1/nodes")).filter(isHealthInDoubt).map(({ id }) => id));
      const tasks = doubtedIds.size === 0 ? [] : await client("GET /v1/tasks", {});
      const doubted = tasks.filter(({ nodeId = "" }) => doubtedIds.has(nodeId));
      return (await client("GET /v1/services", {})).flatMap((service) => describeUnhealthy(service, doubted) ?? []);
    },
    isDone: (unhealthy) => unhealthy.length === 0,
    describe: (unhealthy) => `waiting for ${unhealthy.join(", ")}`,
    timeoutMs,
    operation: "the start of the services",
    progressCommand: "`davit status`",
  });
}

/** Such a node's tasks keep their last status until it is lost or back. For an edge node, silence is normal. */
function isHealthInDoubt({ presence, fault, edge }: NodeView): boolean {
  return fault === "shutting_down" || (presence === "silent" && edge === undefined);
}

function describeUnhealthy(service: ServiceView, doubted: readonly TaskView[]): string | undefined {
  const { id, name, mode, desired, healthy, completed = 0, problem } = service;
  if (isJobMode(mode) || (service.asleep === true && desired === 0)) return undefined;
  const node = doubted.find((task) => task.serviceId === id && task.desired === "running" && !task.isExhausted)?.node;
  if (node !== undefined) return `${name} (${node} is going down or does not answer)`;
  // A global service wants no task while it has no node, and a server that has ended counts as completed.
  const isDown = healthy === 0 && problem !== undefined;
  return isDown || healthy + completed < desired ? `${name} (${healthy} of ${desired} healthy)` : undefined;
}
