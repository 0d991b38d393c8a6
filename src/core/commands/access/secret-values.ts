// Finds and stores the values of secrets, and writes their IDs into a service's specification.

import type { DeployStepView } from "#contract/services/stacks.ts";
import { deepEqual } from "../../base/canonical.ts";
import type { Secret, SecretValue } from "../../model/access/secret.ts";
import type { ContainerSpec, ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import type { ChangeSet, Unindexed } from "../base/change-set.ts";
import { type CommandContext, standardEvent } from "../base/command.ts";
import type { IncomingSecret } from "../checks/check-secrets.ts";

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
export function recordSecretChange(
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
