// Finds the services and volume backups that use a secret, and the stack that owns it. Pure.

import { type Secret, secretUses } from "../../model/access/secret.ts";
import type { Service, Volume } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { specOf } from "../services/current-version.ts";
import { versionsOf } from "../services/versions.ts";

/** Returns the services whose current version uses the secret. */
export function servicesUsingSecret(state: State, name: string): readonly Service[] {
  return [...state.service.values()]
    .filter((service) => secretUses(specOf(state, service).template.container).some(({ secret }) => secret === name))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

/**
 * Returns the stack that owns a secret. Returns undefined if the secret is shared, or if it came from the Compose file
 * of a stack that no longer uses it. After a rollback, the newest version still shows what that file uses.
 */
export function ownerOfSecret(state: State, { name, stack, isCreatedByCommand }: Secret): string | undefined {
  if (isCreatedByCommand === true) return stack;
  const services = [...state.service.values()].filter((service) => service.stack === stack);
  const newestSpecs = services.flatMap(({ id }) => versionsOf(state, id).at(-1)?.spec ?? []);
  const specs = [...services.map((service) => specOf(state, service)), ...newestSpecs];
  const isUsed =
    specs.some(({ template }) => secretUses(template.container).some(({ secret }) => secret === name)) ||
    volumesUsingSecret(state, name).some((volume) => (volume.configuredByStack ?? volume.stack) === stack);
  return services.length > 0 && isUsed ? stack : undefined;
}

/**
 * True if the volume's backups are encrypted with this secret, so they cannot be read without it. `usedSettings` holds
 * the settings with which the existing backups were made.
 */
export function hasBackupsEncryptedWith(state: State, { id }: Volume, secret: string): boolean {
  return state.volumeBackup.get(id)?.usedSettings?.password === secret;
}

/** Returns the volumes whose backups need the secret. */
export function volumesUsingSecret(state: State, secret: string): readonly Volume[] {
  return [...state.volume.values()].filter((volume) => {
    const { password } = volume.backup ?? {};
    const { secretEnv = {}, sshKey } = volume.backup ?? state.volumeBackup.get(volume.id)?.login ?? {};
    return (
      [password, sshKey, ...Object.values(secretEnv)].includes(secret) || hasBackupsEncryptedWith(state, volume, secret)
    );
  });
}
