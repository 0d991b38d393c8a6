// Validates the secrets that are deployed with a stack, and how services use secrets: names, mount targets and
// environment variables. Error messages never contain secret values. Pure.

import { nearest } from "../model/nearest.ts";
import type { Secret, SecretValue } from "../model/secret.ts";
import { secretUses } from "../model/secret.ts";
import type { Labels, ServiceSpec } from "../model/service-spec.ts";
import type { State } from "../model/world.ts";
import { type Fault, invalid } from "./fault.ts";
import { isEncryptedWith, ownerOfSecret } from "./secret-users.ts";

const NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}$/;
const VARIABLE = /^[^=\p{Cc}]+$/u;
const MODES = 0o7777;

/** A secret sent by a client. Its value is encrypted before any command sees it. */
export type GivenSecret = { readonly name: string; readonly labels?: Labels; readonly value: SecretValue };

/**
 * Returns an error if a secret's name is invalid. `where` is its location in the Compose file, if it comes from one.
 */
export function secretNameFaults(name: string, where = `secrets.${name.slice(0, 60)}`): readonly Fault[] {
  if (NAME.test(name)) return [];
  return [invalid(where, "a secret's name has 1–255 characters of [a-zA-Z0-9_.-], and starts with a letter or digit")];
}

/** Returns all errors in a service's use of secrets that do not depend on their values. */
export function secretUseFaults({ name, template }: ServiceSpec): readonly Fault[] {
  const { mounts, secretEnv = [], env } = template.container;
  const faults: Fault[] = [];
  for (const mount of mounts) {
    if (mount.kind !== "secret") continue;
    if (!mount.target.startsWith("/"))
      faults.push(invalid(name, `secret '${mount.secret}': '${mount.target}' is no absolute path`));
    if (mount.mode > MODES) faults.push(invalid(name, `secret '${mount.secret}': mode ${mount.mode} is above 07777`));
  }
  const seen = new Set(Object.keys(env));
  for (const { variable } of secretEnv) {
    if (!VARIABLE.test(variable))
      faults.push(invalid(name, `x-davit.secret_env: '${variable.slice(0, 60)}' is no name of a variable`));
    if (seen.has(variable)) faults.push(invalid(name, `variable ${variable} is there twice: once as a secret`));
    seen.add(variable);
  }
  return faults;
}

/** Returns all errors in a stack's secrets, both those sent with it and those that its services refer to. */
export function stackSecretFaults(
  state: State,
  stack: string,
  services: readonly ServiceSpec[],
  given: readonly GivenSecret[],
): readonly Fault[] {
  const faults: Fault[] = [];
  const known = new Map([...state.secret.values()].map((secret) => [secret.name, secret]));
  const used = new Set(services.flatMap(({ template }) => secretUses(template.container).map(({ secret }) => secret)));
  const names = new Set<string>();
  for (const { name, value } of given) {
    const where = `secrets.${name}`;
    faults.push(...secretNameFaults(name), ...changeFaults(state, known.get(name), stack, value));
    if (names.has(name)) faults.push(invalid(where, "is there twice"));
    else if (!used.has(name)) faults.push(invalid(where, "is used by no service of the stack"));
    names.add(name);
  }
  for (const name of [...used].sort()) {
    if (names.has(name) || known.has(name)) continue;
    const near = nearest(name, known.keys());
    faults.push({
      code: "not_found",
      where: `secrets.${name}`,
      message: `there is no secret '${name}'${near === undefined ? "" : `; did you mean ${near}?`}`,
      wayOut: `create it: davit secret create ${name}`,
    });
  }
  return faults;
}

/** Returns an error if this stack may not set an existing secret to this value. */
function changeFaults(state: State, existing: Secret | undefined, stack: string, value: SecretValue): readonly Fault[] {
  if (existing === undefined) return [];
  const isAbandoned = existing.stack !== undefined && ownerOfSecret(state, existing) === undefined;
  if (existing.stack !== stack && !isAbandoned) return takenFaults(existing);
  const encrypted = [...state.volume.values()].filter((volume) => isEncryptedWith(state, volume, existing.name));
  if (existing.value === value.id || encrypted.length === 0) return [];
  const fault = {
    code: "in_use",
    where: `secrets.${existing.name}`,
    message: `its value cannot change: backups of ${encrypted.map(({ name }) => name).join(", ")} can be read with its present value only`,
    wayOut: "keep the value, or give the secret with the new value another name",
  } as const;
  return [fault];
}

function takenFaults(existing: Secret): readonly Fault[] {
  const owner =
    existing.stack === undefined ? "is shared, and belongs to no stack" : `belongs to stack ${existing.stack}`;
  const fault = {
    code: "already_exists",
    where: `secrets.${existing.name}`,
    message: `the name is taken: that secret ${owner}`,
    wayOut: "write external: true to use it, or give yours another name",
  } as const;
  return [fault];
}

/** Returns an error for each environment variable whose secret has a binary value. */
export function variableFaults(
  { name, template }: ServiceSpec,
  valueOf: (secret: string) => SecretValue | undefined,
): readonly Fault[] {
  return (template.container.secretEnv ?? [])
    .filter(({ secret }) => valueOf(secret)?.isText === false)
    .map(({ variable, secret }) =>
      invalid(
        name,
        `variable ${variable}: secret '${secret}' is binary, which only a file can hold: list it in secrets:`,
      ),
    );
}
