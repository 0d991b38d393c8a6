// Finds sidecars: services with `network_mode: service:NAME`. NAME is the sidecar's main service. Each replica of a
// sidecar belongs to the main service's replica with the same number: it runs on that replica's node, and shares that
// replica's network. Pure.

import type { Service } from "../../model/records.ts";
import type { ContainerSpec, TaskTemplate } from "../../model/services/service-spec.ts";
import { type State, versionKey } from "../../model/world.ts";

/** Returns the full name of the main service, or undefined if the template is not that of a sidecar. */
export function mainServiceOf({ container, placement }: TaskTemplate): string | undefined {
  return container.networkMode === "service" ? placement.with : undefined;
}

/** Docker mounts these files of a main container into its sidecars too, where they are always writable. */
const SHARED_FILES: ReadonlySet<string> = new Set(["/etc/hostname", "/etc/hosts", "/etc/resolv.conf"]);

/**
 * Returns the target of a mount of the main container that a sidecar could write to, even if the mount is read-only.
 */
export function mountSharedWithSidecars({ mounts }: ContainerSpec): string | undefined {
  // Docker resolves "." and ".." in a target.
  const normalize = (path: string): string =>
    path
      .split("/")
      .reduce(
        (done, part) =>
          part === ".." ? done.replace(/\/[^/]*$/, "") : part === "" || part === "." ? done : `${done}/${part}`,
        "",
      );
  return mounts.find(({ target }) => SHARED_FILES.has(normalize(target)))?.target;
}

export type Sidecar = { readonly service: Service; readonly template: TaskTemplate };
export type SidecarIndex = ReadonlyMap<string, readonly Sidecar[]>;

/** Returns the sidecars of each main service, by the main service's ID. */
export function sidecarsByMainId(state: Pick<State, "service" | "serviceVersion">): SidecarIndex {
  const groups = new Map<string, Sidecar[]>();
  for (const service of state.service.values()) {
    const template = state.serviceVersion.get(versionKey(service.id, service.version))?.spec.template;
    const mainName = template && mainServiceOf(template);
    if (template === undefined || mainName === undefined) continue;
    const main = [...state.service.values()].find(({ name, stack }) => name === mainName && stack === service.stack);
    if (main !== undefined) groups.set(main.id, [...(groups.get(main.id) ?? []), { service, template }]);
  }
  return groups;
}
