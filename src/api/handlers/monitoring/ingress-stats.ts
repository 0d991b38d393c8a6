// Collects the ingress traffic statistics of each service, in total and per node. All nodes are queried in parallel, on
// demand. A node that does not answer is listed as missing and does not block the others.

import type { IngressStatsView } from "#contract/network/ingress.ts";
import { byName, compareBy } from "#core/base/compare.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { ServiceId } from "#core/base/ids.ts";
import { type NodeTrafficStats, sumTrafficStats } from "#core/model/network/traffic-stats.ts";
import type { Node } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import type { Backend } from "../../backend/backend.ts";

/** The result for one node: its traffic statistics, or a string that explains why they are missing. */
export type NodeStatsResult = { readonly node: Node; readonly stats: NodeTrafficStats | string };

/**
 * Queries all connected nodes and returns the results sorted by node name. Never rejects. A disconnected node is not
 * queried; its result says why it has no statistics.
 */
export async function collectTrafficStats(backend: Backend): Promise<readonly NodeStatsResult[]> {
  const { state, presence } = backend.world();
  const nodes = [...state.node.values()].toSorted(byName);
  return await Promise.all(
    nodes.map(async (node): Promise<NodeStatsResult> => {
      const nodePresence = presence.get(node.id);
      if (nodePresence !== "ready") return { node, stats: `it is ${nodePresence ?? "unknown"}` };
      try {
        return { node, stats: await backend.ingressStats(node.id) };
      } catch (error) {
        return { node, stats: reasonOf(error) };
      }
    }),
  );
}

/**
 * Groups the statistics by service. With `onlyServiceId`, the view has only that service. `figures` is the API's field
 * name for traffic statistics.
 */
export function ingressStatsView(
  state: State,
  nodeResults: readonly NodeStatsResult[],
  onlyServiceId?: ServiceId,
): IngressStatsView {
  const services = [...state.service.values()]
    .filter(({ id }) => onlyServiceId === undefined || id === onlyServiceId)
    .flatMap(({ id, name }) => {
      const nodes = nodeResults.flatMap(({ node, stats }) => {
        const serviceStats = typeof stats === "string" ? undefined : stats.find(({ serviceId }) => serviceId === id);
        return serviceStats === undefined ? [] : [{ node: node.name, figures: serviceStats.figures }];
      });
      return nodes.length === 0
        ? []
        : [{ service: name, total: sumTrafficStats(nodes.map(({ figures: stats }) => stats)), nodes }];
    });
  return {
    services: services.sort(compareBy((one) => one.service)),
    missing: nodeResults.flatMap(({ node, stats }) =>
      typeof stats === "string" ? [{ node: node.name, reason: stats }] : [],
    ),
  };
}
