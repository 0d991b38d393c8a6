// Defines the command that replaces the list of load balancers which may name their clients to the ingress. Pure.

import { clusterOf, nodeNamesWithout, putCluster } from "../facts/nodes.ts";
import { deepEqual } from "../model/canonical.ts";
import { DavitError } from "../model/errors.ts";
import { addressProblems, type TrustedProxies } from "../model/ingress.ts";
import { overlaps } from "../model/ip-address.ts";
import type { State } from "../model/world.ts";
import { type Command, eventOf, outcomeOf, unchanged } from "./command.ts";

export function setTrustedProxies(input: TrustedProxies): Command<undefined> {
  return (state) => {
    const { trustedProxies: previous, ...cluster } = clusterOf(state);
    const addresses = [...new Set(input.addresses)];
    const next = addresses.length === 0 && !input.proxyProtocol ? undefined : { ...input, addresses };
    if (next !== undefined) checkCanTrust(state, addresses);
    if (deepEqual(previous, next)) return unchanged(undefined);
    const message = `the ingress trusts ${addresses.join(", ") || "no load balancer"}${input.proxyProtocol ? ", with the PROXY protocol" : ""}`;
    const event = eventOf("cluster.trust_changed", cluster, message);
    return outcomeOf(undefined, [putCluster({ ...cluster, ...(next && { trustedProxies: next }) })], [event]);
  };
}

function checkCanTrust(state: State, addresses: readonly string[]): void {
  const { addressPool } = clusterOf(state);
  const hint = "name only the addresses from which your load balancer connects";
  for (const address of addresses) {
    if (/\/0+$/.test(address))
      throw new DavitError("invalid_input", `cannot trust ${address}: every client could choose its address`, { hint });
    if (overlaps(address, addressPool))
      throw new DavitError(
        "invalid_input",
        `cannot trust ${address}: containers have addresses in ${addressPool}, and could pose as any client`,
        { hint },
      );
  }
  const [problem] = addressProblems("the trusted list", addresses);
  if (problem !== undefined) throw new DavitError("invalid_input", problem, { hint });
  const olderNodes = nodeNamesWithout(state, "trustedProxies").join(", ");
  if (olderNodes !== "")
    throw new DavitError("not_supported", `cannot trust a load balancer: the agent on ${olderNodes} is too old`, {
      hint: "run davit upgrade",
    });
}
