// Defines the commands that change one setting in the cluster's record: the trusted load balancers, the retention of
// logs, and IPv6. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { DavitError } from "../../base/errors.ts";
import { isHugePublicNetwork, overlaps } from "../../base/ip-address.ts";
import { describeSize } from "../../base/sizes.ts";
import { clusterOf, putCluster } from "../../facts/nodes/nodes.ts";
import { addressProblems, IPV4_MAPPED_NETWORK, type TrustedProxies } from "../../model/network/ingress.ts";
import { DEFAULT_LOG_RETENTION, isRetentionEnabled, type LogRetention } from "../../model/nodes/log-retention.ts";
import type { State } from "../../model/world.ts";
import { type Command, eventOf, outcomeOf, unchanged } from "../base/command.ts";

/** Replaces the list of load balancers which may name their clients to the ingress. */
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
  const { addressPool, trustedProxies } = clusterOf(state);
  const hint = "name only the addresses from which your load balancer connects";
  for (const address of addresses) {
    if (/\/0+$/.test(address))
      throw new DavitError("invalid_input", `cannot trust ${address}: every client could choose its address`, { hint });
    // A script may repeat a list that an earlier release has accepted.
    if (isHugePublicNetwork(address) && trustedProxies?.addresses.includes(address) !== true)
      throw new DavitError(
        "invalid_input",
        `cannot trust ${address}: a large part of the internet could pose as any client`,
        { hint },
      );
    if (overlaps(address, IPV4_MAPPED_NETWORK))
      throw new DavitError("invalid_input", `cannot trust ${address}: it would also match IPv4 clients`, {
        hint: "write an IPv4 address as 10.0.0.7",
      });
    if (overlaps(address, addressPool))
      throw new DavitError(
        "invalid_input",
        `cannot trust ${address}: containers have addresses in ${addressPool}, and could pose as any client`,
        { hint },
      );
  }
  const [problem] = addressProblems("the trusted list", addresses);
  if (problem !== undefined) throw new DavitError("invalid_input", problem, { hint });
}

export function logRetentionOf(state: State): LogRetention {
  return clusterOf(state).logRetention ?? DEFAULT_LOG_RETENTION;
}

/** Changes the given age or size limit for the logs of removed containers, and keeps the other. */
export function setLogRetention(limits: Partial<LogRetention>): Command<LogRetention> {
  return (state) => {
    const cluster = clusterOf(state);
    const before = logRetentionOf(state);
    const logRetention = { ...before, ...limits };
    if (logRetention.maxAgeMs === before.maxAgeMs && logRetention.maxBytes === before.maxBytes)
      return unchanged(before);
    const hours = Number((logRetention.maxAgeMs / 3_600_000).toFixed(3));
    const message = isRetentionEnabled(logRetention)
      ? `nodes keep the logs of removed containers for ${hours} h, at most ${describeSize(logRetention.maxBytes)} each`
      : "nodes keep no logs of removed containers";
    const event = eventOf("cluster.log_retention_changed", cluster, message);
    return outcomeOf(logRetention, [putCluster({ ...cluster, logRetention })], [event]);
  };
}

/** Turns IPv6 on or off for the ingress and published ports. */
export function setIpv6(isEnabled: boolean): Command<undefined> {
  return (state) => {
    const cluster = clusterOf(state);
    if (isEnabled === (cluster.ipv6 === true)) return unchanged(undefined);
    const message = `IPv6 is ${isEnabled ? "on" : "off"} for the ingress and published ports`;
    const event = eventOf("cluster.ipv6_changed", cluster, message);
    return outcomeOf(undefined, [putCluster({ ...cluster, ipv6: isEnabled })], [event]);
  };
}
