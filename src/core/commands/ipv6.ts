// Defines the command that turns IPv6 on or off for the ingress and published ports. Pure.

import { clusterOf, putCluster } from "../facts/nodes.ts";
import { type Command, eventOf, outcomeOf, unchanged } from "./command.ts";

export function setIpv6(isEnabled: boolean): Command<undefined> {
  return (state) => {
    const cluster = clusterOf(state);
    if (isEnabled === (cluster.ipv6 === true)) return unchanged(undefined);
    const message = `IPv6 is ${isEnabled ? "on" : "off"} for the ingress and published ports`;
    const event = eventOf("cluster.ipv6_changed", cluster, message);
    return outcomeOf(undefined, [putCluster({ ...cluster, ipv6: isEnabled })], [event]);
  };
}
