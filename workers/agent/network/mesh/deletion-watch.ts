// Detects when another program deletes the mesh's routing rules, routes or nftables table. For example,
// systemd-networkd deletes all foreign routing rules when it reconfigures an interface.

import type { Clock } from "../../../../src/ports/clock.ts";
import { KernelWatch, type Monitor } from "../firewall/kernel-watch.ts";
import { FIRST_RULE, LAST_RULE, MESH_TABLE, ROUTE_PROTOCOL } from "./names.ts";

const ROUTING_DELETIONS: Monitor = {
  argv: ["ip", "-4", "monitor", "rule", "route"],
  isRelevant: (line) => {
    const priority = Number(/^Deleted (\d+):/.exec(line)?.[1]);
    const isMeshRoute = line.startsWith("Deleted ") && `${line} `.includes(` proto ${ROUTE_PROTOCOL} `);
    return isMeshRoute || (priority >= FIRST_RULE && priority <= LAST_RULE);
  },
};

const TABLE_DELETIONS: Monitor = {
  argv: ["nft", "monitor", "destroy", "tables"],
  isRelevant: (line) => line.startsWith(`delete table ip ${MESH_TABLE}`),
};

/** Calls `onDeletion` after such a deletion, also if the agent made it. Returns a function that ends the watch. */
export function watchMeshDeletions(clock: Clock, onDeletion: () => void): () => void {
  const watches = [ROUTING_DELETIONS, TABLE_DELETIONS].map((monitor) => new KernelWatch(monitor, clock, onDeletion));
  for (const watch of watches) watch.start();
  return () => watches.forEach((watch) => watch.close());
}
