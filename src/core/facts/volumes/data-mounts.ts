// Tells which mounts of a service may hold its data, and which ones the services of a removed stack have had. Pure.

import { listOf } from "../../model/lists.ts";
import type { Service } from "../../model/records.ts";
import type { BindMount, VolumeMount } from "../../model/services/mounts.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import { isTemporaryPath } from "../../model/volumes/known-folder.ts";
import type { State } from "../../model/world.ts";
import { specOf } from "../services/current-version.ts";
import { hostFoldersOf } from "./host-folders.ts";
import { plainPath } from "./local-data.ts";

export type DataMount = VolumeMount | BindMount;
/** `service` has had the mount. */
export type EarlierMount = { readonly service: string; readonly mount: DataMount };

/** Returns the volumes, and the host folders to which the service writes data that is meant to last. */
export function dataMountsOf(spec: Pick<ServiceSpec, "template" | "unpinned">): readonly DataMount[] {
  const folders = hostFoldersOf(spec).filter(({ path, readOnly }) => !readOnly && !isTemporaryPath(path));
  return spec.template.container.mounts.filter(
    (mount): mount is DataMount =>
      mount.kind === "volume" || (mount.kind === "bind" && folders.some(({ target }) => target === mount.target)),
  );
}

/** Returns the volume's name, or the path on the host. */
export function sourceOf(mount: DataMount): string {
  return mount.kind === "volume" ? mount.volume : plainPath(mount.source);
}

/** Returns the data mounts of the stack's services, also of those that its last removal has ended. */
export function earlierMountsOf(state: State, stack: string): readonly EarlierMount[] {
  const services = [...state.service.values()].filter((one) => one.stack === stack && one.oneOffSourceId === undefined);
  const mountsOf = (service: Service): readonly EarlierMount[] =>
    dataMountsOf(specOf(state, service)).map((mount) => ({ service: service.name, mount }));
  const former = listOf(state, "formerMounts").filter(
    (one) => one.stack === stack && !services.some(({ name }) => name === one.service),
  );
  return [
    ...services.flatMap(mountsOf),
    ...former.flatMap(({ service, mounts }) => mounts.map((mount) => ({ service, mount }))),
  ];
}
