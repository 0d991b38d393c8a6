// Updates a stack's secrets during a deployment. Each service specification stores the IDs of its secrets' current
// values, so a changed value creates a new version. Secrets that are no longer in the Compose file are removed. Pure.

import type { DeployStepView } from "../../contract/stacks.ts";
import { isSame } from "../model/canonical.ts";
import type { Volume } from "../model/records.ts";
import { type Secret, type SecretValue, secretUses } from "../model/secret.ts";
import type { ContainerSpec, ServiceSpec } from "../model/service-spec.ts";
import type { State } from "../model/world.ts";
import { type GivenSecret, stackSecretFaults, variableFaults } from "./check-secrets.ts";
import type { CommandContext } from "./command.ts";
import { byName, type Deploy } from "./deployment.ts";
import type { Draft, Unindexed } from "./draft.ts";
import { refuse } from "./fault.ts";
import { isEncryptedWith, servicesWith, volumesWith } from "./secret-users.ts";

/** Writes the IDs of the current secret values into the services. Throws if a secret is missing or used incorrectly. */
export function withSecrets(
  state: State,
  stack: string,
  services: readonly ServiceSpec[],
  given: readonly GivenSecret[],
): readonly ServiceSpec[] {
  if (given.length === 0 && services.every(({ template }) => secretUses(template.container).length === 0))
    return services;
  refuse(`deploy ${stack}`, stackSecretFaults(state, stack, services, given));
  const valueOf = valuesNow(state, given);
  refuse(
    `deploy ${stack}`,
    services.flatMap((service) => variableFaults(service, valueOf)),
  );
  return services.map((service) => withValues(service, valueOf));
}

/** Returns a lookup of secret values by name. `incoming` values override the stored ones. */
export function valuesNow(state: State, given: readonly GivenSecret[]): (secret: string) => SecretValue | undefined {
  const values = new Map([...state.secret.values()].map(({ name, value }) => [name, state.secretValue.get(value)]));
  for (const { name, value } of given) values.set(name, value);
  return (secret) => values.get(secret);
}

/** Returns the service with the IDs of these secret values filled in. */
export function withValues(service: ServiceSpec, valueOf: (secret: string) => SecretValue | undefined): ServiceSpec {
  const { template } = service;
  const { container } = template;
  const now = <Use extends { readonly secret: string; readonly value?: string }>(use: Use): Use => {
    const value = valueOf(use.secret)?.id;
    return value === undefined ? use : { ...use, value };
  };
  const next: ContainerSpec = {
    ...container,
    mounts: container.mounts.map((mount) => (mount.kind === "secret" ? now(mount) : mount)),
    ...(container.secretEnv === undefined ? {} : { secretEnv: container.secretEnv.map(now) }),
  };
  return { ...service, template: { ...template, container: next } };
}

/**
 * Stores the stack's own secrets, and removes those that it no longer uses, unless another service or a backup needs
 * them.
 */
export function changeSecrets(
  deploy: Deploy,
  services: readonly ServiceSpec[],
  given: readonly GivenSecret[],
  removedVolumes: readonly Volume[] = [],
): void {
  const { state, stack, context, draft, steps, warnings } = deploy;
  const kept = new Set([
    ...given.map(({ name }) => name),
    ...services.flatMap(({ template }) => secretUses(template.container).map(({ secret }) => secret)),
  ]);
  steps.push(...given.map((secret) => storeSecret(state, secret, stack, context, draft)));
  const gone = [...state.secret.values()].filter((secret) => secret.stack === stack && !kept.has(secret.name));
  for (const secret of gone.sort(byName)) {
    const users = [
      ...servicesWith(state, secret.name).filter((service) => service.stack !== stack),
      ...volumesWith(state, secret.name).filter(
        (volume) =>
          !removedVolumes.includes(volume) &&
          ((volume.settingsStack ?? volume.stack) !== stack || isEncryptedWith(state, volume, secret.name)),
      ),
    ];
    if (users.length > 0) {
      warnings.push(`secret ${secret.name} stays, because it is used by ${users.map(({ name }) => name).join(", ")}`);
      continue;
    }
    draft.remove("secret", secret);
    steps.push(told(draft, "remove", secret, ""));
  }
}

/** Creates or updates a secret. `stack` is undefined for a shared secret. */
export function storeSecret(
  state: State,
  { name, labels, value }: GivenSecret,
  stack: string | undefined,
  { nowMs, newId }: CommandContext,
  draft: Draft,
): DeployStepView {
  const existing = secretNamed(state, name);
  const described = labels === undefined || Object.keys(labels).length === 0 ? {} : { labels };
  const isStored = existing !== undefined && existing.stack === stack && existing.value === value.id;
  if (isStored && isSame(existing.labels, described.labels))
    return { kind: "unchanged", subject: { kind: "secret", name }, description: "", replacesTasks: false };
  if (!state.secretValue.has(value.id)) draft.change({ op: "put", kind: "secretValue", record: value });
  const secret: Unindexed<"secret"> = {
    id: existing?.id ?? newId<"secret">(),
    name,
    ...(stack === undefined ? {} : { stack }),
    ...described,
    value: value.id,
    createdAtMs: existing?.createdAtMs ?? nowMs,
    updatedAtMs: existing?.value === value.id ? existing.updatedAtMs : nowMs,
  };
  if (existing === undefined) {
    draft.create("secret", secret);
    return told(draft, "create", secret, "");
  }
  draft.replace("secret", existing, secret);
  const other = existing.stack === stack ? "labels" : "owner";
  return told(draft, "update", secret, `its ${existing.value === value.id ? other : "value"} changed`);
}

export function secretNamed(state: State, name: string): Secret | undefined {
  for (const secret of state.secret.values()) if (secret.name === name) return secret;
  return undefined;
}

/** Adds the event for a change to a secret, and returns the matching deployment step. */
function told(
  draft: Draft,
  kind: "create" | "update" | "remove",
  { id, name }: Pick<Secret, "id" | "name">,
  description: string,
): DeployStepView {
  const done = { create: "created", update: "updated", remove: "removed" }[kind];
  const eventType = `secret.${done}`;
  const message = `secret ${name} ${done}${description === "" ? "" : `: ${description}`}`;
  draft.event({ type: eventType, subject: { kind: "secret", id, name }, message });
  return { kind, subject: { kind: "secret", name }, description, eventType, replacesTasks: false };
}
