// Defines the commands for single secrets, outside a deployment. Changing a value creates a new version of the services
// that use it. Pure.

import { DavitError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import { secretsWithRetained } from "../../facts/access/retained-secrets.ts";
import {
  hasBackupsEncryptedWith,
  ownerOfSecret,
  servicesUsingSecret,
  volumesUsingSecret,
} from "../../facts/access/secret-users.ts";
import { itemsMissingAfterRestore } from "../../facts/cluster/missing-items.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { type Secret, secretUses } from "../../model/access/secret.ts";
import type { MissingItem } from "../../model/cluster/restore.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, type CommandContext, standardEvent, unchanged } from "../base/command.ts";
import { findByNameOrId } from "../base/resolve.ts";
import {
  type IncomingSecret,
  nameTakenErrors,
  validateSecretName,
  validateSecretVariables,
} from "../checks/check-secrets.ts";
import { validateStackName } from "../checks/check-spec.ts";
import { throwIfInvalid } from "../checks/validation-error.ts";
import { withMissingItemsResolved } from "../cluster/restore.ts";
import { updateServices } from "../services/update-services.ts";
import { findSecretByName, storeSecret, secretValueLookup, withSecretValues } from "./secret-values.ts";

/**
 * Creates a secret, which is shared unless it has a `stack`. With `replace`, changes the value of an existing one and
 * updates the services that use it. A stack's secret updates only the services of that stack.
 */
export function putSecret(newSecret: IncomingSecret, replace: boolean, stack?: string): Command<Secret> {
  return (state, context) => {
    const { name } = newSecret;
    throwIfInvalid(`create secret ${name}`, validateStackName(stack));
    if (stack !== undefined)
      context.authorizeStack?.({ name: stack, services: [], volumes: [], networks: [] }, [newSecret]);
    throwIfInvalid(`create secret ${name}`, validateSecretName(name, name));
    const existing = findSecretByName(state, name);
    if (existing !== undefined && stack !== undefined && existing.stack !== stack)
      throwIfInvalid(`create secret ${name}`, nameTakenErrors(state, existing));
    if (existing !== undefined && stack === undefined && ownerOfSecret(state, existing) !== undefined)
      throw new DavitError("conflict", `cannot create secret ${name}: it belongs to stack ${existing.stack}`, {
        hint:
          existing.isCreatedByCommand === true
            ? `to change its value: \`davit secret create --stack ${existing.stack} --replace ${name}\`; or choose another name`
            : "change the file, variable or command that the Compose file reads it from, and deploy the stack; or choose another name",
      });
    if (existing !== undefined && !replace)
      throw new DavitError("already_exists", `cannot create secret ${name}: it exists`, {
        hint: `to change its value and update the services that use it: \`davit secret create ${stack === undefined ? "" : `--stack ${stack} `}--replace ${name}\``,
      });
    const encryptedVolumes = [...state.volume.values()].filter((volume) =>
      hasBackupsEncryptedWith(state, volume, name),
    );
    if (existing !== undefined && existing.value !== newSecret.value.id && encryptedVolumes.length > 0)
      throw new DavitError(
        "in_use",
        `cannot change secret ${name}: backups of ${encryptedVolumes.map((volume) => volume.name).join(", ")} can only be read with its current value`,
        { hint: "create another secret, set x-davit.backup.password to its name, and use a new repository" },
      );
    const changeSet = new ChangeSet();
    const labels = newSecret.labels ?? existing?.labels ?? {};
    const origin = stack === undefined ? {} : ({ isCreatedByCommand: true } as const);
    const plannedChange = storeSecret(state, { ...newSecret, labels, ...origin }, stack, context, changeSet);
    const isThisSecret = (item: MissingItem): boolean => item.kind === "secret" && item.name === name;
    if (
      plannedChange.kind === "unchanged" &&
      existing !== undefined &&
      !itemsMissingAfterRestore(state).some(isThisSecret)
    )
      return unchanged(existing);
    updateUsersOfSecret(state, newSecret, stack, context, changeSet);
    const outcome = changeSet.finish(undefined);
    const stored = outcome.changes.find((change) => change.op === "put" && change.kind === "secret");
    const result = (stored as { readonly record: Secret } | undefined)?.record ?? existing;
    invariant(result !== undefined, `secret ${name} was not stored`);
    return withMissingItemsResolved(state, isThisSecret, { ...outcome, result });
  };
}

function updateUsersOfSecret(
  state: State,
  newSecret: IncomingSecret,
  stack: string | undefined,
  context: CommandContext,
  changeSet: ChangeSet,
): void {
  // After the coordinator was restored from a backup, a service may use newer secret values than the stored ones. Such
  // a service must keep its values of the other secrets, and needs no update if it already has this new value.
  const isOutdated = (name: string): boolean =>
    name !== newSecret.name &&
    itemsMissingAfterRestore(state).some((item) => item.kind === "secret" && item.name === name);
  const storedValueOf = secretValueLookup(state, [newSecret]);
  const valueOf: typeof storedValueOf = (name) => (isOutdated(name) ? undefined : storedValueOf(name));
  const servicesToUpdate = servicesUsingSecret(state, newSecret.name).filter(
    (service) =>
      (stack === undefined || service.stack === stack) &&
      secretUses(specOf(state, service).template.container).some(
        ({ secret, value }) => secret === newSecret.name && value !== newSecret.value.id,
      ),
  );
  throwIfInvalid(
    `change secret ${newSecret.name}`,
    servicesToUpdate.flatMap((service) => validateSecretVariables(specOf(state, service), valueOf)),
  );
  const change = {
    reason: `secret ${newSecret.name} changed`,
    isPartialDeployment: stack !== undefined,
    changeSpec: (spec: ServiceSpec) => withSecretValues(spec, valueOf),
  };
  updateServices(state, changeSet, servicesToUpdate, change, context);
}

/**
 * Removes a secret with all its values, so that no rollback brings it back. Throws `in_use` while a service or a
 * volume's backups use it.
 */
export function removeSecret(ref: string): Command<Secret> {
  return (state) => {
    const secret = findByNameOrId("secret", secretsWithRetained(state), ref);
    const volumes = volumesUsingSecret(state, secret.name);
    const dependentNames = [...servicesUsingSecret(state, secret.name), ...volumes].map(({ name }) => name);
    if (dependentNames.length > 0)
      throw new DavitError(
        "in_use",
        `cannot remove secret ${secret.name}: ${dependentNames.join(", ")} ${dependentNames.length === 1 ? "uses" : "use"} it`,
        {
          hint:
            volumes.length === 0
              ? "first deploy without the secret, or remove the services that use it"
              : "existing backups may not open without it, so keep its value. davit releases it once you have deployed without it, and made a backup that does not need it",
        },
      );
    const changeSet = new ChangeSet();
    if (state.secret.has(secret.id)) changeSet.remove("secret", secret);
    const uses = state.serviceVersion.values().flatMap(({ spec }) => secretUses(spec.template.container));
    for (const id of new Set(uses.filter((use) => use.secret === secret.name).map(({ value = "" }) => value)))
      if (state.secretValue.has(id)) changeSet.addChange({ op: "delete", kind: "secretValue", id });
    changeSet.addEvent(standardEvent("secret.removed", secret));
    return changeSet.finish(secret);
  };
}
