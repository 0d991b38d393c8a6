// Validates the secrets that are deployed with a stack, and how services use secrets: names, mount targets and
// environment variables. Error messages never contain secret values. Pure.

import { closestMatch, didYouMean } from "../../base/closest-match.ts";
import { confinedPatternsOf } from "../../facts/access/confined-stacks.ts";
import { hasBackupsEncryptedWith, ownerOfSecret } from "../../facts/access/secret-users.ts";
import { itemsMissingAfterRestore } from "../../facts/cluster/missing-items.ts";
import { usedSecretNames } from "../../facts/stacks/select-services.ts";
import type { Secret, SecretValue } from "../../model/access/secret.ts";
import { secretUses } from "../../model/access/secret.ts";
import type { Labels, ServiceSpec, StackSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

const SECRET_NAME_PATTERN = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}$/;
const VARIABLE_NAME_PATTERN = /^[^=\p{Cc}]+$/u;
const MAX_FILE_MODE = 0o7777;

/** A secret sent by a client. Its value is encrypted before any command sees it. */
export type IncomingSecret = { readonly name: string; readonly labels?: Labels; readonly value: SecretValue };

/**
 * Returns an error if a secret's name is invalid. For a secret from a Compose file, `where` is its location in that
 * file.
 */
export function validateSecretName(name: string, where = `secrets.${name.slice(0, 60)}`): readonly ValidationError[] {
  if (SECRET_NAME_PATTERN.test(name)) return [];
  return [
    validationError(where, "a secret's name has 1–255 characters of [a-zA-Z0-9_.-], and starts with a letter or digit"),
  ];
}

/** Returns the errors in how a service uses secrets. The secrets' values are not checked here. */
export function validateSecretUse({ name, template }: ServiceSpec): readonly ValidationError[] {
  const { mounts, secretEnv = [], env } = template.container;
  const errors: ValidationError[] = [];
  for (const mount of mounts) {
    if (mount.kind !== "secret") continue;
    if (!mount.target.startsWith("/"))
      errors.push(validationError(name, `secret '${mount.secret}': '${mount.target}' is not an absolute path`));
    if (mount.mode > MAX_FILE_MODE)
      errors.push(validationError(name, `secret '${mount.secret}': mode ${mount.mode} is above 07777`));
  }
  const seen = new Set(Object.keys(env));
  for (const { variable } of secretEnv) {
    if (!VARIABLE_NAME_PATTERN.test(variable))
      errors.push(validationError(name, `x-davit.secret_env: '${variable.slice(0, 60)}' is not a valid variable name`));
    if (seen.has(variable))
      errors.push(validationError(name, `variable ${variable} is set twice, at least once from a secret`));
    seen.add(variable);
  }
  return errors;
}

/** Returns all errors in a stack's secrets, both those sent with it and those that its services refer to. */
export function validateStackSecrets(
  state: State,
  { name: stack, services, volumes }: Omit<StackSpec, "networks">,
  incomingSecrets: readonly IncomingSecret[],
): readonly ValidationError[] {
  const errors: ValidationError[] = [];
  const storedSecrets = new Map([...state.secret.values()].map((secret) => [secret.name, secret]));
  const usedNames = new Set(
    services.flatMap(({ template }) => secretUses(template.container).map(({ secret }) => secret)),
  );
  const neededNames = usedSecretNames({ services, volumes });
  const incomingNames = new Set<string>();
  for (const { name, value } of incomingSecrets) {
    const where = `secrets.${name}`;
    errors.push(...validateSecretName(name), ...validateSecretChange(state, storedSecrets.get(name), stack, value));
    if (incomingNames.has(name)) errors.push(validationError(where, "is listed twice"));
    else if (!neededNames.has(name)) errors.push(validationError(where, "is used by no service of the stack"));
    incomingNames.add(name);
  }
  for (const name of [...usedNames].sort()) {
    if (incomingNames.has(name)) continue;
    if (storedSecrets.has(name)) {
      errors.push(...validateNotOutdated(state, name));
      continue;
    }
    const suggestion = closestMatch(name, storedSecrets.keys());
    // A shared secret of this name would need a grant.
    const isOwn = name.startsWith(`${stack}_`) && confinedPatternsOf(state, stack).length > 0;
    errors.push({
      code: "not_found",
      where: `secrets.${name}`,
      message: `there is no secret '${name}'${didYouMean(suggestion)}`,
      hint: `create it: \`davit secret create ${isOwn ? `--stack ${stack} ${name} FILE` : name}\``,
    });
  }
  return errors;
}

/** Returns an error if a restore of the coordinator has brought back an older value of the secret. */
function validateNotOutdated(state: State, name: string): readonly ValidationError[] {
  const missing = itemsMissingAfterRestore(state).find((item) => item.kind === "secret" && item.name === name);
  if (missing === undefined) return [];
  const error = {
    code: "conflict",
    where: `secrets.${name}`,
    message: "its value was changed after the backup that the coordinator was restored from",
    hint:
      missing.stack === undefined
        ? `set it again: \`davit secret create --replace ${name}\``
        : `first deploy the stack ${missing.stack}, which has the value`,
  } as const;
  return [error];
}

/** Returns an error if this stack may not set an existing secret to this value. */
function validateSecretChange(
  state: State,
  existing: Secret | undefined,
  stack: string,
  value: SecretValue,
): readonly ValidationError[] {
  if (existing === undefined) return [];
  // A secret is abandoned if its stack no longer uses it. Another stack may then take it over.
  const isAbandoned = existing.stack !== undefined && ownerOfSecret(state, existing) === undefined;
  if (existing.stack !== stack && !isAbandoned) return nameTakenErrors(state, existing);
  const encryptedVolumes = [...state.volume.values()].filter((volume) =>
    hasBackupsEncryptedWith(state, volume, existing.name),
  );
  if (existing.value === value.id || encryptedVolumes.length === 0) return [];
  const error = {
    code: "in_use",
    where: `secrets.${existing.name}`,
    message: `its value cannot change: backups of ${encryptedVolumes.map(({ name }) => name).join(", ")} can only be read with its current value`,
    hint: "keep the value, or give the secret with the new value another name",
  } as const;
  return [error];
}

export function nameTakenErrors(state: State, existing: Secret): readonly ValidationError[] {
  const hasConfinedOwner = confinedPatternsOf(state, existing.stack).length > 0;
  const owner =
    existing.stack === undefined ? "is shared, and belongs to no stack" : `belongs to stack ${existing.stack}`;
  const error = {
    code: "already_exists",
    where: `secrets.${existing.name}`,
    message: `the name is taken: that secret ${owner}`,
    hint: hasConfinedOwner
      ? "give yours another name. A confined token of that stack can read and change that secret"
      : "write 'external: true' to use that secret, or give yours another name",
  } as const;
  return [error];
}

/** Returns an error for each environment variable whose secret has a binary value. */
export function validateSecretVariables(
  { name, template }: ServiceSpec,
  valueOf: (secret: string) => SecretValue | undefined,
): readonly ValidationError[] {
  return (template.container.secretEnv ?? [])
    .filter(({ secret }) => valueOf(secret)?.isText === false)
    .map(({ variable, secret }) =>
      validationError(
        name,
        `variable ${variable}: secret '${secret}' is binary, so it can only be mounted as a file: list it under 'secrets'`,
      ),
    );
}
