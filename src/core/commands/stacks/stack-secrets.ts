// Updates a stack's secrets during a deployment. Each service specification stores the IDs of its secrets' current
// values, so a changed value creates a new version. Secrets that are no longer in the Compose file are removed. Pure.

import { byName } from "../../base/compare.ts";
import { hasBackupsEncryptedWith, servicesUsingSecret, volumesUsingSecret } from "../../facts/access/secret-users.ts";
import { type Secret, secretUses } from "../../model/access/secret.ts";
import type { Volume } from "../../model/records.ts";
import type { ServiceSpec, StackSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { secretValueLookup, withSecretValues, recordSecretChange } from "../access/secret-values.ts";
import { type IncomingSecret, validateStackSecrets, validateSecretVariables } from "../checks/check-secrets.ts";
import { throwIfInvalid } from "../checks/validation-error.ts";
import type { DeployContext } from "./deployment.ts";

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
