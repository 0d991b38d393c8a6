// Handles the API endpoints for current and past resource usage.

import type * as contract from "#contract/monitoring/usage.ts";
import { DavitError } from "#core/base/errors.ts";
import { findByNameOrId, resolveService } from "#core/commands/base/resolve.ts";
import type { State } from "#core/model/world.ts";
import { CLUSTER_SERIES_KEY } from "#core/usage/history.ts";
import type { Handlers } from "../../server/bind.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";

const DEFAULT_HISTORY_SECONDS = 3_600;

export function usageHandlers({ backend }: ApiDependencies): Handlers<typeof contract> {
  return {
    "GET /v1/usage": () => backend.usage.currentUsage(),
    "GET /v1/usage/history": ({ query: { service, node, seconds = DEFAULT_HISTORY_SECONDS } }) =>
      backend.usage.history(historyKeyOf(backend.world().state, service, node), seconds),
  };
}

function historyKeyOf(state: State, service: string | undefined, node: string | undefined): string {
  if (node === undefined) return service === undefined ? CLUSTER_SERIES_KEY : resolveService(state, service).id;
  if (service === undefined) return findByNameOrId("node", state.node.values(), node).id;
  throw new DavitError("invalid_input", "invalid request: davit keeps no history of a service on one node", {
    hint: "ask for the service or for the node",
  });
}
