// Warns of services that write to a folder of their host, but may run on any node. Each node then has its own data,
// and a task that changes its node starts without the newest writes. Pure.

import { mainSiteNodes } from "../../facts/sites.ts";
import type { ServiceSpec } from "../../model/service-spec.ts";
import type { State } from "../../model/world.ts";

/** Matches the paths that hold no data of a service, such as Docker's socket. */
const SYSTEM_PATH = /^\/(dev|proc|sys|run|var\/run|etc\/localtime|etc\/timezone)(\/|$)/;

export function writableHostFolders({ template }: ServiceSpec): readonly string[] {
  return template.container.mounts.flatMap((mount) =>
    mount.kind === "bind" && !mount.readOnly && !SYSTEM_PATH.test(mount.source) ? [mount.source] : [],
  );
}

/** A service with a constraint or a volume gets no warning, because those usually keep it on one node. */
export function hostFolderWarning(state: State, spec: ServiceSpec): string | undefined {
  const { name, mode, template } = spec;
  const folders = writableHostFolders(spec);
  const isTied =
    template.placement.constraints.length > 0 || template.container.mounts.some(({ kind }) => kind === "volume");
  if (folders.length === 0 || isTied || mode.kind.startsWith("global") || mainSiteNodes(state).length < 2)
    return undefined;
  return `${name} can write to ${folders.join(", ")} of its node, and may start on another node without that data. Unless all nodes share that folder, use a named volume or a constraint such as node.hostname == NAME`;
}
