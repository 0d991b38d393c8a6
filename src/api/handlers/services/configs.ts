// Handles the API endpoints for named configs and builds their views.

import { isAllowed } from "#auth/roles.ts";
import type * as contract from "#contract/services/configs.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import { putConfig, removeConfig, servicesUsingConfig } from "#core/commands/services/configs.ts";
import { type NamedConfig, namedConfigsOf } from "#core/model/services/named-config.ts";
import type { State } from "#core/model/world.ts";
import { type Handlers, mutate, requireStackAccess } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";
import { readableLabels } from "../../views/services/redact.ts";

export function configHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  const findConfig = (ref: string): NamedConfig => findByNameOrId("config", namedConfigsOf(backend.world().state), ref);

  return {
    "GET /v1/configs": ({ actor }) => {
      const { state } = backend.world();
      return namedConfigsOf(state).map((config) => configView(state, config, actor));
    },
    "GET /v1/configs/{name}": ({ params, actor }) => {
      const { state } = backend.world();
      const config = findConfig(params.name);
      const mayRead = isAllowed(actor.scopes, "api:deploy", config.stack);
      const data = mayRead ? state.configFile.get(config.file)?.data : undefined;
      return { ...configView(state, config, actor), ...optionalField("data", data) };
    },
    "PUT /v1/configs/{name}": async ({ params: { name }, body, actor, ifMatch }) => {
      requireStackAccess(deps, actor, "config.create", body.stack);
      const { result } = await mutate(deps, actor, "config.create", putConfig({ ...body, name, ifMatch }));
      return configView(backend.world().state, result, actor);
    },
    "DELETE /v1/configs/{name}": async ({ params, actor, ifMatch }) => {
      const { id, stack } = findConfig(params.name);
      requireStackAccess(deps, actor, "config.remove", stack);
      await mutate(deps, actor, "config.remove", removeConfig(id, ifMatch));
      return undefined;
    },
  };
}

function configView(state: State, config: NamedConfig, { scopes }: Actor): contract.ConfigView {
  const { id, index, name, stack, labels, createdAtMs, updatedAtMs } = config;
  return {
    id,
    index,
    name,
    ...optionalField("stack", stack),
    labels: readableLabels(labels, scopes, stack),
    createdAt: toIsoTime(createdAtMs),
    updatedAt: toIsoTime(updatedAtMs),
    services: servicesUsingConfig(state, config).map((service) => service.name),
  };
}
