// Handles the API endpoints for secrets and builds their views. Values are sealed (encrypted) here, before any command
// sees them, and are never returned.

import type { GivenSecret } from "../core/commands/check-secrets.ts";
import { type Fault, invalid, refuse } from "../core/commands/fault.ts";
import { ifUnchanged } from "../core/commands/if-match.ts";
import { resolveRef } from "../core/commands/resolve.ts";
import { servicesWith } from "../core/commands/secret-users.ts";
import { putSecret, removeSecret } from "../core/commands/secrets.ts";
import { secretNamed } from "../core/commands/stack-secrets.ts";
import { type Secret, secretFault } from "../core/model/secret.ts";
import type { StackSpec } from "../core/model/service-spec.ts";
import type { State } from "../core/model/world.ts";
import type { SecretView } from "../contract/secrets.ts";
import type * as contract from "../contract/secrets.ts";
import type { Backend } from "./backend.ts";
import { type Handlers, mutate, requireStack } from "./bind.ts";
import type { Parts } from "./parts.ts";
import { iso, maybe } from "./time.ts";

export function secretHandlers(parts: Parts): Handlers<typeof contract> {
  const { backend } = parts;
  const find = (ref: string): Secret => resolveRef("secret", backend.world().state.secret.values(), ref);

  return {
    "GET /v1/secrets": () => {
      const { state } = backend.world();
      return [...state.secret.values()]
        .sort((a, b) => (a.name < b.name ? -1 : 1))
        .map((secret) => secretView(state, secret));
    },
    "GET /v1/secrets/{name}": ({ params }) => secretView(backend.world().state, find(params.name)),
    "PUT /v1/secrets/{name}": async ({ params: { name }, body, actor, ifMatch }) => {
      requireStack(parts, actor, "secret.create", undefined);
      const { data, replace = ifMatch !== undefined } = body;
      refuse(`create secret ${name}`, valueFaults({ name, data }));
      const put = putSecret(sealed(backend, { name, data }), replace);
      const checked = ifUnchanged(`secret ${name}`, ifMatch, (state) => secretNamed(state, name), put);
      const { result } = await mutate(parts, actor, "secret.create", checked);
      return secretView(backend.world().state, result);
    },
    "DELETE /v1/secrets/{name}": async ({ params, actor, ifMatch }) => {
      const { id, name, stack } = find(params.name);
      requireStack(parts, actor, "secret.remove", stack);
      const command = ifUnchanged(`secret ${name}`, ifMatch, (state) => state.secret.get(id), removeSecret(id));
      await mutate(parts, actor, "secret.remove", command);
      return undefined;
    },
  };
}

type Given = NonNullable<StackSpec["secrets"]>[number];

/**
 * Validates and seals the secrets of a request. Throws `invalid_input` with all validation errors; the errors never
 * contain the values.
 */
export function sealSecrets(
  backend: Pick<Backend, "sealSecret">,
  what: string,
  given: readonly Given[],
): readonly GivenSecret[] {
  refuse(what, given.flatMap(valueFaults));
  return given.map((secret) => sealed(backend, secret));
}

function valueFaults({ name, data }: Given): readonly Fault[] {
  const bytes = Buffer.from(data, "base64");
  const fault = bytes.toString("base64") === data ? secretFault(bytes) : "is not base64";
  return fault === undefined ? [] : [invalid(`secrets.${name}`, fault)];
}

function sealed(backend: Pick<Backend, "sealSecret">, { name, labels, data }: Given): GivenSecret {
  const value = backend.sealSecret(name, Buffer.from(data, "base64"));
  return { name, ...(labels === undefined ? {} : { labels }), value };
}

function secretView(state: State, secret: Secret): SecretView {
  const { id, name, stack, labels, createdAtMs, updatedAtMs, index } = secret;
  return {
    id,
    name,
    ...maybe("stack", stack),
    ...maybe("labels", labels),
    createdAt: iso(createdAtMs),
    updatedAt: iso(updatedAtMs),
    services: servicesWith(state, name).map((service) => service.name),
    index,
  };
}
