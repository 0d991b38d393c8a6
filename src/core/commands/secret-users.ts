// Finds the services and the backups of volumes that need a secret, and the stack that owns it. Pure.

import type { Service, Volume } from "../model/records.ts";
import { type Secret, secretUses } from "../model/secret.ts";
import type { State } from "../model/world.ts";
import { specOf } from "./versions.ts";

/** The services that have a secret now. */
export function servicesWith(state: State, name: string): readonly Service[] {
  return [...state.service.values()]
    .filter((service) => secretUses(specOf(state, service).template.container).some(({ secret }) => secret === name))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** The stack that owns a secret. Undefined for a shared secret, and for one that its stack has left to other users. */
export function ownerOfSecret(state: State, { name, stack }: Secret): string | undefined {
  return servicesWith(state, name).some((service) => service.stack === stack) ? stack : undefined;
}

/** Whether backups of a volume can be read with this secret alone. */
export function isEncryptedWith(state: State, { id }: Volume, secret: string): boolean {
  return state.volumeBackup.get(id)?.used?.password === secret;
}

/** The volumes whose backups need a secret. */
export function volumesWith(state: State, secret: string): readonly Volume[] {
  return [...state.volume.values()].filter((volume) => {
    const { password, secretEnv = {}, sshKey } = volume.backup ?? {};
    return [password, sshKey, ...Object.values(secretEnv)].includes(secret) || isEncryptedWith(state, volume, secret);
  });
}
