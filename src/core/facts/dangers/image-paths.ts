// Finds the danger of a new image that keeps its data at another path than the mounted one, as PostgreSQL 18 does. The
// service would start empty beside its data. Pure.

import type { Danger } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { ServiceVersion } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { currentVersion } from "../services/current-version.ts";
import { sourceOf } from "../volumes/data-mounts.ts";
import { isWithin } from "../volumes/host-folders.ts";
import { plainPath } from "../volumes/local-data.ts";
import { dataOf } from "../volumes/task-data.ts";

/** `targets` are the paths at which both versions mount the service's data, which is on `nodeId`. */
export type ImageChange = {
  readonly from: ServiceVersion;
  readonly to: ServiceVersion;
  readonly nodeId: NodeId;
  readonly targets: readonly string[];
};

export function imageChangesOnData(before: State, after: State): readonly ImageChange[] {
  return [...after.service.values()].flatMap((service) => {
    const old = before.service.get(service.id);
    if (old === undefined || old.version === service.version) return [];
    const [from, to] = [currentVersion(before, old), currentVersion(after, service)];
    const { image, mounts } = to.spec.template.container;
    if (from.spec.template.container.image === image && from.imageDigest === to.imageDigest) return [];
    const data = dataOf(before, old).filter(({ target, source }) =>
      mounts.some(
        (mount) =>
          (mount.kind === "volume" || mount.kind === "bind") &&
          !mount.readOnly &&
          mount.target === target &&
          source.startsWith(sourceOf(mount)),
      ),
    );
    const nodeId = data[0]?.nodeId;
    return nodeId === undefined ? [] : { from, to, nodeId, targets: data.map(({ target }) => plainPath(target)) };
  });
}

/** `oldPaths` and `newPaths` are those of the two images' VOLUME instructions. */
export function imagePathDangers(
  { from, to, targets }: ImageChange,
  oldPaths: readonly string[],
  newPaths: readonly string[],
): readonly Danger[] {
  const { name, template } = to.spec;
  const { image, env, command = [], mounts } = template.container;
  // A setting such as PGDATA leads the program to its data.
  const isNamed = (target: string): boolean =>
    [...Object.values(env), ...(command ?? [])].some((text) => isWithin(text.slice(text.indexOf("=") + 1), target));
  const left = targets.find((target) => oldPaths.includes(target) && !newPaths.includes(target) && !isNamed(target));
  const added = newPaths.find(
    (path) => !oldPaths.includes(path) && !mounts.some(({ target }) => plainPath(target) === path),
  );
  if (left === undefined || added === undefined) return [];
  return [
    {
      kind: "data_left_behind",
      subject: name,
      message: `the image ${image} keeps its data in ${added}, but ${name} has its data at ${left}. It would not start with that data`,
      hint: `to keep the data, keep the line 'image: ${from.spec.template.container.image}'. The new image's manual says how to convert it`,
    },
  ];
}
