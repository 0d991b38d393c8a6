// Tells after a deployment on which nodes its published ports are open.

import type { ServiceView } from "#contract/services/services.ts";
import type { DeployView } from "#contract/services/stacks.ts";
import { isAnyAddress } from "#core/model/network/published-port.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { formatHostPort } from "../../render/tasks.ts";

/** Lists the published ports of the new and changed services. */
export async function printPorts(
  context: CliContext,
  services: readonly ServiceView[],
  { steps }: DeployView,
): Promise<void> {
  const published = services.filter(
    ({ name, publishedPorts = [] }) =>
      publishedPorts.length > 0 && steps.some(({ kind, subject }) => kind !== "unchanged" && subject.name === name),
  );
  if (published.length === 0) return;
  const client = await context.client();
  // The deployment has succeeded, so a failure of this request must not fail the command.
  const nodes = await client("GET /v1/nodes").catch(() => []);
  const hasEdgeNodes = nodes.some(({ edge }) => edge !== undefined);
  const where = hasEdgeNodes ? "every node of the main site and of the sites where it runs" : "every node";
  const placeOf = (hostIp = ""): string =>
    isAnyAddress(hostIp) || hostIp.startsWith("127.") ? where : "a node only if it has that address";
  for (const { name, publishedPorts = [] } of published)
    for (const [place, ports] of Map.groupBy(publishedPorts, ({ hostIp }) => placeOf(hostIp)))
      printInfo(context, `${name} is published on ${place}: ${ports.map(formatHostPort).join(" ")}`);
}
