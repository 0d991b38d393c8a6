// Defines the commands for secrets that are shared between stacks. Changing a value creates a new version of every
// service that uses it. Pure.

import { DavitError } from "../model/errors.ts";
import type { Secret } from "../model/secret.ts";
import type { State } from "../model/world.ts";
import { type GivenSecret, secretNameFaults, variableFaults } from "./check-secrets.ts";
import { type Command, type CommandContext, unchanged } from "./command.ts";
import { Draft } from "./draft.ts";
import { refuse } from "./fault.ts";
import { resolveRef } from "./resolve.ts";
import { isEncryptedWith, ownerOfSecret, servicesWith, volumesWith } from "./secret-users.ts";
import { applySpec, restartDependents, serviceEvent } from "./services.ts";
import { secretNamed, storeSecret, valuesNow, withValues } from "./stack-secrets.ts";
import { specOf } from "./versions.ts";

/**
 * Creates a shared secret. With `replace`, changes the value of an existing one and updates the services that use it.
 */
export function putSecret(given: GivenSecret, replace: boolean): Command<Secret> {
  return (state, context) => {
    const { name } = given;
    refuse(`create secret ${name}`, secretNameFaults(name, name));
    const existing = secretNamed(state, name);
    if (existing !== undefined && ownerOfSecret(state, existing) !== undefined)
      throw new DavitError("conflict", `cannot create secret ${name}: it belongs to stack ${existing.stack}`, {
        wayOut: "change it where its Compose file says, and deploy the stack; or choose another name",
      });
    if (existing !== undefined && !replace)
      throw new DavitError("already_exists", `cannot create secret ${name}: it exists`, {
        wayOut: `to change its value, and update the services that have it: davit secret create --replace ${name}`,
      });
    const encrypted = [...state.volume.values()].filter((volume) => isEncryptedWith(state, volume, name));
    if (existing !== undefined && existing.value !== given.value.id && encrypted.length > 0)
      throw new DavitError(
        "in_use",
        `cannot change secret ${name}: backups of ${encrypted.map((volume) => volume.name).join(", ")} can be read with its present value only`,
        { wayOut: "create another secret, and name it as x-davit.backup.password with a new repository" },
      );
    const draft = new Draft();
    const step = storeSecret(state, given, undefined, context, draft);
    if (step.kind === "unchanged" && existing !== undefined) return unchanged(existing);
    updateServices(state, given, context, draft);
    const outcome = draft.finish(undefined);
    const stored = outcome.changes.find((change) => change.op === "put" && change.kind === "secret");
    return { ...outcome, result: (stored as { readonly record: Secret }).record };
  };
}

function updateServices(state: State, given: GivenSecret, context: CommandContext, draft: Draft): void {
  const valueOf = valuesNow(state, [given]);
  const users = servicesWith(state, given.name);
  refuse(
    `change secret ${given.name}`,
    users.flatMap((service) => variableFaults(specOf(state, service), valueOf)),
  );
  const reason = `secret ${given.name} changed`;
  const changed = users.map((service) => {
    const spec = withValues(specOf(state, service), valueOf);
    const next = applySpec(state, draft, service, spec, { isNew: true, force: false, reason }, context);
    draft.event(serviceEvent("service.updated", next, reason));
    return next;
  });
  restartDependents(state, draft, changed, context);
}

/** Removes a secret. Throws `in_use` while a service or a volume's backups use it. */
export function removeSecret(ref: string): Command<Secret> {
  return (state) => {
    const secret = resolveRef("secret", state.secret.values(), ref);
    const users = [...servicesWith(state, secret.name), ...volumesWith(state, secret.name)].map(({ name }) => name);
    if (users.length > 0)
      throw new DavitError(
        "in_use",
        `cannot remove secret ${secret.name}: ${users.join(", ")} ${users.length === 1 ? "uses" : "use"} it`,
        { wayOut: "deploy without it first, or remove what uses it" },
      );
    const draft = new Draft();
    draft.remove("secret", secret);
    draft.event({
      type: "secret.removed",
      subject: { kind: "secret", id: secret.id, name: secret.name },
      message: `secret ${secret.name} removed`,
    });
    return draft.finish(secret);
  };
}
