// Defines the table name, marks and route protocol number that davit's firewall uses in the kernel.

export const FIREWALL_TABLE = "ip davit";
/** Marks packets that the isolation chains accepted, so that a rule in Docker's firewall can accept them too. */
export const ACCEPTED_MARK = 0x20000;
/** Marks connections to scale-to-zero services. This is a connection mark; the other marks are set on packets. */
export const ACTIVITY_MARK = 0x40000;
/** Marks the packets that an edge node of another site has sent through the tunnel. */
export const EDGE_TUNNEL_MARK = 0x80000;
/**
 * The routing protocol number (`proto` in `ip route`) that identifies the route to service addresses. It must differ
 * from the number of the mesh's routes, because the mesh controller deletes every unknown route with that number.
 */
export const SERVICE_ROUTE_PROTOCOL = 74;
