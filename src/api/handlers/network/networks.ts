// Handles the API endpoints for networks and builds their views.

import type * as contract from "#contract/network/networks.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import { createNetwork, removeNetwork } from "#core/commands/network/networks.ts";
import type { Network } from "#core/model/records.ts";
import { type Handlers, mutate, requireStackAccess } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";
import { readableLabels } from "../../views/services/redact.ts";

export function networkHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const networks = (): readonly Network[] => [...deps.backend.world().state.network.values()];

  return {
    "GET /v1/networks": ({ actor }) =>
      networks()
        .map((network) => networkView(network, actor))
        .sort((a, b) => (a.name < b.name ? -1 : 1)),
    "POST /v1/networks": async ({ body, actor }) => {
      requireStackAccess(deps, actor, "network.create", body.stack);
      return networkView((await mutate(deps, actor, "network.create", createNetwork(body))).result, actor);
    },
    "DELETE /v1/networks/{ref}": async ({ params, actor }) => {
      const { id, stack } = findByNameOrId("network", networks(), params.ref);
      requireStackAccess(deps, actor, "network.remove", stack);
      await mutate(deps, actor, "network.remove", removeNetwork(id));
      return undefined;
    },
  };
}

function networkView(network: Network, { scopes }: Actor): contract.NetworkView {
  const { id, name, stack, driver, external, internal, createdAtMs } = network;
  const labels = readableLabels(network.labels, scopes, stack);
  const createdAt = toIsoTime(createdAtMs);
  return { id, name, ...optionalField("stack", stack), driver, external, internal, labels, createdAt };
}
