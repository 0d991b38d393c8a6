// Protects the data of anonymous volumes (`- /data`). Such a volume is named after its service and path. If another
// volume of the Compose file has the same name, a hash is appended. Adding or removing that other volume would
// therefore change the anonymous volume's name, and the service would mount different data. Pure.

import { DavitError } from "../../base/errors.ts";
import { specOf } from "../../facts/services/current-version.ts";
import type { ServiceSpec, StackSpec } from "../../model/services/service-spec.ts";
import { unusedVolumeName } from "../../model/volumes/folder-volume.ts";
import type { State } from "../../model/world.ts";

/** Throws `conflict` if the deployment would add or remove the hash in the name of an anonymous volume. */
export function checkAnonymousVolumeNames(state: State, stack: StackSpec, hash: (text: string) => string): void {
  for (const spec of stack.services) {
    const service = [...state.service.values()].find(({ name }) => name === spec.name);
    if (service === undefined) continue;
    const previousNames = volumesByTarget(specOf(state, service));
    for (const [target, name] of volumesByTarget(spec)) {
      const previous = previousNames.get(target);
      if (previous === undefined || previous === name) continue;
      const id = `${spec.name.slice(stack.name.length + 1)}:${target}`;
      const withHash = (plainName: string): string => unusedVolumeName(plainName, id, new Set([plainName]), hash);
      if (name !== withHash(previous) && previous !== withHash(name)) continue;
      const key = previous.slice(stack.name.length + 1);
      throw new DavitError(
        "conflict",
        `cannot deploy ${stack.name}: the anonymous volume '${target}' of ${spec.name} has its data in ${previous}, but would become ${name}, because its name depends on the other volumes of the file`,
        {
          hint: `declare '${key}' under the top-level key 'volumes', and mount it as '${key}:${target}' in this service only`,
        },
      );
    }
  }
}

function volumesByTarget({ template }: ServiceSpec): ReadonlyMap<string, string> {
  return new Map(
    template.container.mounts.flatMap((mount) => (mount.kind === "volume" ? [[mount.target, mount.volume]] : [])),
  );
}
