// Reduces a stack's specification to some of its services and the resources that they use, for `davit deploy SERVICE`.
// Pure.

import { secretUses } from "../../model/access/secret.ts";
import type { StackSpec } from "../../model/services/service-spec.ts";
import { usedConfigIds } from "../services/used-configs.ts";

export function selectServices(stack: StackSpec, fullServiceNames: readonly string[]): StackSpec {
  const services = stack.services.filter(({ name }) => fullServiceNames.includes(name));
  const templates = services.map(({ template }) => template);
  const volumeNames = new Set(
    templates.flatMap(({ container }) =>
      container.mounts.flatMap((mount) => (mount.kind === "volume" ? mount.volume : [])),
    ),
  );
  const networkNames = new Set(templates.flatMap(({ networks }) => networks.map(({ network }) => network)));
  const volumes = stack.volumes.filter(({ name }) => volumeNames.has(name));
  // The files of a volume that is filled from a local folder are stored as configs too. `parts` has their IDs.
  const configIds = new Set([...usedConfigIds(templates), ...volumes.flatMap(({ folder }) => folder?.parts ?? [])]);
  return {
    ...stack,
    services,
    volumes,
    networks: stack.networks.filter(({ name }) => networkNames.has(name)),
    ...(stack.configs === undefined ? {} : { configs: stack.configs.filter(({ id }) => configIds.has(id)) }),
  };
}

/** Returns the names of the secrets that the stack's services and volume backups use. */
export function usedSecretNames({ services, volumes }: Pick<StackSpec, "services" | "volumes">): ReadonlySet<string> {
  return new Set([
    ...services.flatMap(({ template }) => secretUses(template.container).map(({ secret }) => secret)),
    ...volumes.flatMap(({ backup }) =>
      [backup?.password, backup?.sshKey, ...Object.values(backup?.secretEnv ?? {})].filter(
        (name) => name !== undefined,
      ),
    ),
  ]);
}
