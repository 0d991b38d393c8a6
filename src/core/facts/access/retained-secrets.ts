// Finds the secrets that a deployment has dropped, but whose values stay because a stored version of a service uses
// them. They have no record any more. The owner must still see them, and be able to delete them. Pure.

import { idSourceFrom } from "../../base/ids.ts";
import { optionalField } from "../../base/optional-field.ts";
import { type Secret, secretUses } from "../../model/access/secret.ts";
import type { State } from "../../model/world.ts";
import { versionsKeptForRollback } from "../cluster/deployments.ts";

/** A secret belongs to a stack only if no other stack's version uses it. Its times are those of its versions. */
export function retainedSecretsOf(state: State): readonly Secret[] {
  const names = new Set(state.secret.values().map(({ name }) => name));
  const kept = versionsKeptForRollback(state);
  const uses = state.serviceVersion
    .values()
    // The versions of `davit run` end with their tasks. So do those of a removed service that no rollback needs.
    .filter(({ id, serviceId }) =>
      state.service.has(serviceId) ? state.service.get(serviceId)?.oneOffSourceId === undefined : kept.has(id),
    )
    .flatMap(({ spec, createdAtMs }) =>
      secretUses(spec.template.container).map(({ secret, value = "" }) => ({
        secret,
        value,
        stack: spec.stack,
        createdAtMs,
      })),
    )
    .filter(({ secret, value }) => !names.has(secret) && state.secretValue.has(value));
  return [...Map.groupBy(uses, ({ secret }) => secret)].map(([name, list]) => {
    const newest = list.reduce((a, b) => (a.createdAtMs > b.createdAtMs ? a : b));
    const stack = list.every((use) => use.stack === newest.stack) ? newest.stack : undefined;
    return {
      id: idSourceFrom(`${stack ?? ""}/${name}`)<"secret">(),
      index: 0,
      name,
      ...optionalField("stack", stack),
      value: newest.value,
      createdAtMs: Math.min(...list.map(({ createdAtMs }) => createdAtMs)),
      updatedAtMs: newest.createdAtMs,
    };
  });
}

export function secretsWithRetained(state: State): readonly Secret[] {
  return [...state.secret.values(), ...retainedSecretsOf(state)];
}
