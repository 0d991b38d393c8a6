// Handles the API endpoints that show and set whether the cluster answers clients over IPv6.

import type * as contract from "#contract/network/ipv6.ts";
import { setIpv6 } from "#core/commands/cluster/cluster-settings.ts";
import { clusterOf, outdatedNodeNames } from "#core/facts/nodes/nodes.ts";
import type { State } from "#core/model/world.ts";
import { type Handlers, mutate } from "../../server/bind.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";

export function ipv6Handlers(deps: ApiDependencies): Handlers<typeof contract> {
  return {
    "GET /v1/ipv6": () => ipv6View(deps.backend.world().state),
    "PUT /v1/ipv6": async ({ body: { enabled }, actor }) => {
      await mutate(deps, actor, enabled ? "ipv6.enable" : "ipv6.disable", setIpv6(enabled));
      return ipv6View(deps.backend.world().state);
    },
  };
}

function ipv6View(state: State): contract.Ipv6View {
  return {
    enabled: clusterOf(state).ipv6 === true,
    olderNodes: outdatedNodeNames(state),
  };
}
