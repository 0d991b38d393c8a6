// Defines the services for the packet rule tests. They differ in their networks, their published ports and the nodes of
// their tasks.

import { asId } from "#core/base/ids.ts";
import type { ServiceRoutes } from "#core/model/network/routes.ts";
import { endpoint, inNetworks, service } from "#test/agent/network/firewall/views.ts";

const NODES = [1, 2, 3] as const;

/** Returns a service with one task on each node in `on`. `last` is the last octet of each task's address. */
export function spread(
  number: number,
  name: string,
  last: number,
  changes: Partial<ServiceRoutes> = {},
  on: readonly number[] = NODES,
): ServiceRoutes {
  return service(
    number,
    name,
    on.map((node) => endpoint(`10.210.${node}.${last}`)),
    changes,
  );
}

/** Runs on all nodes, with ports published on all addresses and on 127.0.0.1. */
export const web = spread(1, "web", 10, {
  ports: [
    { published: 8_000, target: 8_080, protocol: "tcp" },
    { published: 9_000, target: 9_000, protocol: "udp" },
    { published: 5_432, target: 8_080, protocol: "tcp", hostIp: "127.0.0.1" },
  ],
});
/** Runs on all nodes in a separate network, and balances by client address. */
export const other = spread(2, "other", 11, { networks: inNetworks("apart"), balance: "client" });
/** Runs only on the third node, with published ports. */
export const one = spread(
  3,
  "one",
  12,
  {
    ports: [
      { published: 8_003, target: 8_080, protocol: "tcp" },
      { published: 9_003, target: 9_000, protocol: "udp" },
    ],
  },
  [3],
);
/** Runs in an internal network, but has a published port. */
export const closed = spread(
  4,
  "closed",
  13,
  { networks: inNetworks("internal"), ports: [{ published: 8_004, target: 8_080, protocol: "tcp" }] },
  [1, 2],
);
/** Only `web` may call it, on one port. */
export const db = spread(
  5,
  "db",
  14,
  { policy: [{ from: asId("s1"), ports: [{ port: 8_080, protocol: "tcp" }] }] },
  [1, 2],
);
const empty = service(6, "empty", [], { ports: [{ published: 8_006, target: 8_080, protocol: "tcp" }] });
/** All services above, including one without tasks. */
export const ALL = [web, other, one, closed, db, empty];
