// Handles the API endpoints for secrets and builds their views. Values are sealed (encrypted) here, before any command
// sees them, and are never returned.

import type { SecretView } from "#contract/access/secrets.ts";
import type * as contract from "#contract/access/secrets.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { findSecretByName } from "#core/commands/access/secret-values.ts";
import { putSecret, removeSecret } from "#core/commands/access/secrets.ts";
import { ifUnchanged } from "#core/commands/base/if-match.ts";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import type { IncomingSecret } from "#core/commands/checks/check-secrets.ts";
import { type ValidationError, validationError, throwIfInvalid } from "#core/commands/checks/validation-error.ts";
import { secretsWithRetained } from "#core/facts/access/retained-secrets.ts";
import { servicesUsingSecret, volumesUsingSecret } from "#core/facts/access/secret-users.ts";
import { type Secret, secretValueProblem } from "#core/model/access/secret.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import type { State } from "#core/model/world.ts";
import type { Backend } from "../../backend/backend.ts";
import { type Handlers, mutate, requireStackAccess } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";
import { readableLabels } from "../../views/services/redact.ts";

export function secretHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  const findSecret = (ref: string): Secret => findByNameOrId("secret", secretsWithRetained(backend.world().state), ref);

  return {
    "GET /v1/secrets": ({ actor }) => {
      const { state } = backend.world();
      return secretsWithRetained(state)
        .toSorted((a, b) => (a.name < b.name ? -1 : 1))
        .map((secret) => secretView(state, secret, actor));
    },
    // Scripts ask this before they create a secret, so a retained one does not exist here.
    "GET /v1/secrets/{name}": ({ params, actor }) => {
      const { state } = backend.world();
      return secretView(state, findByNameOrId("secret", state.secret.values(), params.name), actor);
    },
    "PUT /v1/secrets/{name}": async ({ params: { name }, body, actor, ifMatch }) => {
      requireStackAccess(deps, actor, "secret.create", undefined);
      const { replace = ifMatch !== undefined, ...secret } = body;
      throwIfInvalid(`create secret ${name}`, validateValue({ ...secret, name }));
      const putCommand = putSecret(toEncryptedSecret(backend, { ...secret, name }), replace);
      const command = ifUnchanged(`secret ${name}`, ifMatch, (state) => findSecretByName(state, name), putCommand);
      const { result } = await mutate(deps, actor, "secret.create", command);
      return secretView(backend.world().state, result, actor);
    },
    "POST /v1/stacks/{name}/secrets": async ({ params: { name: stack }, body, actor }) => {
      requireStackAccess(deps, actor, "secret.create", stack);
      const { replace = false, ...secret } = body;
      throwIfInvalid(`create secret ${secret.name}`, validateValue(secret));
      const command = putSecret(toEncryptedSecret(backend, secret), replace, stack);
      const { result } = await mutate(deps, actor, "secret.create", command);
      return secretView(backend.world().state, result, actor);
    },
    "DELETE /v1/secrets/{name}": async ({ params, actor, ifMatch }) => {
      const { id, name, stack } = findSecret(params.name);
      requireStackAccess(deps, actor, "secret.remove", stack);
      const command = ifUnchanged(
        `secret ${name}`,
        ifMatch,
        (state) => secretsWithRetained(state).find((secret) => secret.id === id),
        removeSecret(id),
      );
      await mutate(deps, actor, "secret.remove", command);
      return undefined;
    },
  };
}

type SecretInput = NonNullable<StackSpec["secrets"]>[number];

/**
 * Validates and seals the secrets of a request. Throws `invalid_input` with all validation errors; the errors never
 * contain the values.
 */
export function encryptSecrets(
  backend: Pick<Backend, "encryptSecret">,
  action: string,
  secrets: readonly SecretInput[],
): readonly IncomingSecret[] {
  throwIfInvalid(action, secrets.flatMap(validateValue));
  return secrets.map((secret) => toEncryptedSecret(backend, secret));
}

function validateValue({ name, data }: SecretInput): readonly ValidationError[] {
  const bytes = Buffer.from(data, "base64");
  const problem = bytes.toString("base64") === data ? secretValueProblem(bytes) : "is not base64";
  return problem === undefined ? [] : [validationError(`secrets.${name}`, problem)];
}

function toEncryptedSecret(
  backend: Pick<Backend, "encryptSecret">,
  { name, labels, data }: SecretInput,
): IncomingSecret {
  const value = backend.encryptSecret(name, Buffer.from(data, "base64"));
  return { name, ...optionalField("labels", labels), value };
}

function secretView(state: State, secret: Secret, { scopes }: Actor): SecretView {
  const { id, name, stack, labels, createdAtMs, updatedAtMs, index } = secret;
  const volumes = volumesUsingSecret(state, name).map((volume) => volume.name);
  return {
    id,
    name,
    ...optionalField("stack", stack),
    ...optionalField("labels", labels && readableLabels(labels, scopes, stack)),
    createdAt: toIsoTime(createdAtMs),
    updatedAt: toIsoTime(updatedAtMs),
    services: servicesUsingSecret(state, name).map((service) => service.name),
    ...(volumes.length === 0 ? {} : { volumes: volumes.sort() }),
    ...(!state.secret.has(id) && { isRetained: true }),
    index,
  };
}
