// Defines the command that turns IPv6 on or off for the ingress and published ports. Pure.

import { clusterOf } from "../facts/nodes.ts";
import { ChangeSet } from "./change-set.ts";
import type { Command } from "./command.ts";

export function setIpv6(isEnabled: boolean): Command<undefined> {
  return (state) => {
    const cluster = clusterOf(state);
    const changeSet = new ChangeSet();
    if (isEnabled === (cluster.ipv6 === true)) return changeSet.finish(undefined);
    changeSet.addChange({ op: "put", kind: "cluster", record: { ...cluster, ipv6: isEnabled } });
    changeSet.addEvent({
      type: "cluster.ipv6_changed",
      subject: { kind: "cluster", id: cluster.id, name: cluster.name },
      message: `IPv6 is ${isEnabled ? "on" : "off"} for the ingress and published ports`,
    });
    return changeSet.finish(undefined);
  };
}
