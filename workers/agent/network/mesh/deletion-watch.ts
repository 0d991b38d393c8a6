// Detects when another program deletes the routing rules, routes or nftables table of the mesh (the network between
// nodes). For example, systemd-networkd deletes the routing rules of all other programs when it reconfigures an
// interface. If a program switches IP forwarding off, that is reported like a deletion. The watcher also counts all
// changes to the host's interfaces, addresses, routes and forwarding settings.

import type { Clock } from "#ports/clock.ts";
import { FIRST_RULE_PRIORITY, LAST_RULE_PRIORITY, MESH_NFT_TABLE, ROUTE_PROTOCOL } from "../base/mesh-names.ts";
import { KernelWatch, type Monitor, NFT_MONITOR } from "../firewall/kernel-watch.ts";
import type { MonitorPrograms } from "../firewall/monitor-programs.ts";

export const ROUTING_DELETIONS: Monitor = {
  argv: ["ip", "-4", "monitor", "rule", "route", "link", "address", "netconf"],
  isRelevant: (line) => {
    // A line about a rule has a tab after the number. A line about an interface has a space after its index.
    const priority = Number(/^Deleted (\d+):\t/.exec(line)?.[1]);
    const isMeshRoute = line.startsWith("Deleted ") && `${line} `.includes(` proto ${ROUTE_PROTOCOL} `);
    if (/^(inet|ipv4) .*\bforwarding off\b/.test(line)) return true;
    return isMeshRoute || (priority >= FIRST_RULE_PRIORITY && priority <= LAST_RULE_PRIORITY);
  },
};

export const TABLE_DELETIONS: Monitor = {
  argv: NFT_MONITOR,
  // An error says that events were lost, and the deletion may be among them.
  isRelevant: (line) => line.startsWith(`delete table ip ${MESH_NFT_TABLE}`) || line.startsWith("# ERROR"),
};

export type MeshWatcher = Pick<KernelWatch, "changeCount" | "close">;

/**
 * Calls `onDeletion` when a routing rule, a route or the nftables table of the mesh is deleted, even by the agent
 * itself. The calls end when the watcher is closed.
 */
export function watchMeshDeletions(clock: Clock, monitors: MonitorPrograms, onDeletion: () => void): MeshWatcher {
  const routing = new KernelWatch(ROUTING_DELETIONS, clock, onDeletion, monitors);
  const watches = [routing, new KernelWatch(TABLE_DELETIONS, clock, onDeletion, monitors)];
  for (const watch of watches) watch.start();
  return {
    get changeCount() {
      return routing.changeCount;
    },
    close: () => watches.forEach((watch) => watch.close()),
  };
}
