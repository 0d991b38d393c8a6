// Opens the coordinator's SSH connections to its nodes.

import { invariant } from "#core/base/invariant.ts";
import { parseCidr } from "#core/base/ip-address.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { gatewaysOf, leaseMsOf } from "#core/facts/nodes/sites.ts";
import { meshAddress } from "#core/model/network/subnets.ts";
import type { State } from "#core/model/world.ts";
import type { Clock } from "#ports/clock.ts";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";
import type { ConnectionPool } from "#ssh/links/connection-pool.ts";
import type { EdgeRoute } from "#ssh/links/gateway-links.ts";
import { NodeLinks } from "#ssh/links/node-links.ts";
import { OWN_NODE } from "#ssh/links/own-node.ts";

/** The SSH connections to the nodes, and the cluster's SSH key with which the coordinator logs in. */
export type SshConnections = {
  readonly clusterKey: { readonly publicKey: string; readonly privateKey: string };
  readonly dialPolicy: DialPolicy;
  readonly links: NodeLinks;
};

/** What all SSH connections of one process share, because a host's rate limit counts them together. */
export type SharedSsh = { readonly dialPolicy: DialPolicy; readonly pool?: ConnectionPool };

/** Edge nodes can be reached only with `edge`, which reads their gateways from the current state. */
export function openSshConnections(
  state: State,
  decrypt: (encrypted: string) => string,
  edge?: { readonly currentState: () => State; readonly clock: Clock },
  shared: SharedSsh = { dialPolicy: new DialPolicy() },
): SshConnections {
  const key = state.clusterKey.get("cluster");
  invariant(key !== undefined, "an initialised cluster has an SSH key");
  const clusterKey = { publicKey: key.publicKey, privateKey: decrypt(key.encryptedPrivateKey) };
  const links = new NodeLinks({
    privateKey: clusterKey.privateKey,
    ownNode: OWN_NODE,
    ...shared,
    ...(edge && { edge: { routeOf: (id: string) => edgeRouteOf(edge.currentState(), id), clock: edge.clock } }),
  });
  return { clusterKey, dialPolicy: shared.dialPolicy, links };
}

function edgeRouteOf(state: State, id: string): EdgeRoute | undefined {
  const node = state.node.get(id);
  if (node?.edge === undefined) return undefined;
  return {
    meshAddress: meshAddress(parseCidr(clusterOf(state).addressPool), node.subnet),
    gateways: gatewaysOf(state),
    leaseMs: leaseMsOf(node),
    bitsPerSecond: node.edge.bitsPerSecond,
  };
}
