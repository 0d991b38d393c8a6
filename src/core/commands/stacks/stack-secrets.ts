// Updates a stack's secrets during a deployment. Each service specification stores the IDs of its secrets' current
// values, so a changed value creates a new version. Secrets that are no longer in the Compose file are removed. Pure.

import type { DeployStepView } from "../../../contract/stacks.ts";
import { deepEqual } from "../../model/canonical.ts";
import type { Volume } from "../../model/records.ts";
import { type Secret, type SecretValue, secretUses } from "../../model/secret.ts";
import type { ContainerSpec, ServiceSpec, StackSpec } from "../../model/service-spec.ts";
import type { State } from "../../model/world.ts";
import { type IncomingSecret, validateStackSecrets, validateSecretVariables } from "../checks/check-secrets.ts";
import { type CommandContext, standardEvent } from "../command.ts";
import type { DeployContext } from "./deployment.ts";
import type { ChangeSet, Unindexed } from "../change-set.ts";
import { throwIfInvalid } from "../checks/validation-error.ts";
import { hasBackupsEncryptedWith, servicesUsingSecret, volumesUsingSecret } from "../secret-users.ts";
import { byName } from "../../model/compare.ts";

/** Writes the IDs of the current secret values into the services. Throws if a secret is missing or used incorrectly. */
export function resolveSecrets(
  state: State,
  spec: Omit<StackSpec, "networks">,
  incomingSecrets: readonly IncomingSecret[],
): readonly ServiceSpec[] {
  const { name: stack, services } = spec;
  if (incomingSecrets.length === 0 && services.every(({ template }) => secretUses(template.container).length === 0))
    return services;
  throwIfInvalid(`deploy ${stack}`, validateStackSecrets(state, spec, incomingSecrets));
  const valueOf = secretValueLookup(state, incomingSecrets);
  throwIfInvalid(
    `deploy ${stack}`,
    services.flatMap((service) => validateSecretVariables(service, valueOf)),
  );
  return services.map((service) => withSecretValues(service, valueOf));
}

/** Returns a lookup of secret values by name. Values in `incomingSecrets` override the stored values. */
export function secretValueLookup(
  state: State,
  incomingSecrets: readonly IncomingSecret[],
): (secret: string) => SecretValue | undefined {
  const values = new Map([...state.secret.values()].map(({ name, value }) => [name, state.secretValue.get(value)]));
  for (const { name, value } of incomingSecrets) values.set(name, value);
  return (secret) => values.get(secret);
}

/** Returns the service with the IDs of these secret values filled in. */
export function withSecretValues(
  service: ServiceSpec,
  valueOf: (secret: string) => SecretValue | undefined,
): ServiceSpec {
  const { template } = service;
  const { container } = template;
  const withValueId = <Use extends { readonly secret: string; readonly value?: string }>(use: Use): Use => {
    const value = valueOf(use.secret)?.id;
    return value === undefined ? use : { ...use, value };
  };
  const next: ContainerSpec = {
    ...container,
    mounts: container.mounts.map((mount) => (mount.kind === "secret" ? withValueId(mount) : mount)),
    ...(container.secretEnv === undefined ? {} : { secretEnv: container.secretEnv.map(withValueId) }),
  };
  return { ...service, template: { ...template, container: next } };
}

/** Removes the secrets that the stack's Compose file no longer has. */
export function removeUnlistedSecrets(
  deploy: DeployContext,
  services: readonly ServiceSpec[],
  incomingSecrets: readonly IncomingSecret[],
): void {
  const usedNames = new Set([
    ...incomingSecrets.map(({ name }) => name),
    ...services.flatMap(({ template }) => secretUses(template.container).map(({ secret }) => secret)),
  ]);
  removeSecrets(deploy, [], ({ name, isCreatedByCommand }) => usedNames.has(name) || isCreatedByCommand === true);
}

/**
 * Removes the stack's secrets, except those that `isKept` accepts, and those that another stack's service or a backup
 * needs. If a stack configured the backups of a volume that it does not own, `configuredByStack` names that stack.
 */
export function removeSecrets(
  { state, stack, changeSet, steps, warnings }: DeployContext,
  removedVolumes: readonly Volume[],
  isKept: (secret: Secret) => boolean = () => false,
): void {
  const unusedSecrets = [...state.secret.values()].filter((secret) => secret.stack === stack && !isKept(secret));
  for (const secret of unusedSecrets.sort(byName)) {
    const users = [
      ...servicesUsingSecret(state, secret.name).filter((service) => service.stack !== stack),
      ...volumesUsingSecret(state, secret.name).filter(
        (volume) =>
          !removedVolumes.includes(volume) &&
          ((volume.configuredByStack ?? volume.stack) !== stack || hasBackupsEncryptedWith(state, volume, secret.name)),
      ),
    ];
    if (users.length > 0) {
      warnings.push(`secret ${secret.name} stays, because it is used by ${users.map(({ name }) => name).join(", ")}`);
      continue;
    }
    changeSet.remove("secret", secret);
    steps.push(recordSecretChange(changeSet, "remove", secret, ""));
  }
}

/** Creates or updates a secret. `stack` is undefined for a shared secret. */
export function storeSecret(
  state: State,
  { name, labels, value, isCreatedByCommand }: IncomingSecret & Pick<Secret, "isCreatedByCommand">,
  stack: string | undefined,
  { nowMs, newId }: CommandContext,
  changeSet: ChangeSet,
): DeployStepView {
  const existing = findSecretByName(state, name);
  const labelFields = labels === undefined || Object.keys(labels).length === 0 ? {} : { labels };
  const hasSameOwnerAndValue = existing !== undefined && existing.stack === stack && existing.value === value.id;
  if (hasSameOwnerAndValue && deepEqual(existing.labels, labelFields.labels))
    return { kind: "unchanged", subject: { kind: "secret", name }, description: "", replacesTasks: false };
  if (!state.secretValue.has(value.id)) changeSet.addChange({ op: "put", kind: "secretValue", record: value });
  const secret: Unindexed<"secret"> = {
    id: existing?.id ?? newId<"secret">(),
    name,
    ...(stack === undefined ? {} : { stack }),
    ...labelFields,
    ...(isCreatedByCommand === undefined ? {} : { isCreatedByCommand }),
    value: value.id,
    createdAtMs: existing?.createdAtMs ?? nowMs,
    updatedAtMs: existing?.value === value.id ? existing.updatedAtMs : nowMs,
  };
  if (existing === undefined) {
    changeSet.create("secret", secret);
    return recordSecretChange(changeSet, "create", secret, "");
  }
  changeSet.replace("secret", existing, secret);
  const changedField = existing.stack === stack ? "labels" : "owner";
  return recordSecretChange(
    changeSet,
    "update",
    secret,
    `its ${existing.value === value.id ? changedField : "value"} changed`,
  );
}

export function findSecretByName(state: State, name: string): Secret | undefined {
  for (const secret of state.secret.values()) if (secret.name === name) return secret;
  return undefined;
}

/** Adds the event for a change to a secret, and returns the matching deployment step. */
function recordSecretChange(
  changeSet: ChangeSet,
  kind: "create" | "update" | "remove",
  { id, name }: Pick<Secret, "id" | "name">,
  description: string,
): DeployStepView {
  const pastTense = { create: "created", update: "updated", remove: "removed" }[kind];
  const eventType = `secret.${pastTense}`;
  changeSet.addEvent(standardEvent(eventType, { id, name }, description));
  return { kind, subject: { kind: "secret", name }, description, eventType, replacesTasks: false };
}
