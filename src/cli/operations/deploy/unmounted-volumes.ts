// Tells what becomes of the data in the paths that an image declares with `VOLUME`, if the service mounts nothing there.
// Only nodes know an image's paths, so those of a new image are known when its first task runs.

import type { UnmountedVolumeView } from "#contract/services/images.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { DeployView } from "#contract/services/stacks.ts";
import { ignoreNotFound } from "#core/base/errors.ts";
import type { Danger } from "#core/base/errors.ts";
import { passesOnImageVolumes, tyingImagePaths } from "#core/facts/volumes/image-volumes.ts";
import { isImageVolumeName } from "#core/model/services/mounts.ts";
import { isJobMode, type ServiceSpec, type StackSpec } from "#core/model/services/service-spec.ts";
import { type CliContext, printInfo } from "../../base/context.ts";

/** The data that tasks have in a volume of their image is not copied to a mount that takes its place. */
export async function findImageVolumeDangers(
  context: CliContext,
  { name, services }: StackSpec,
): Promise<readonly Danger[]> {
  return (await listVolumes(context, name)).flatMap(({ service, path, tiesService }): readonly Danger[] => {
    const spec = services.find((one) => one.name === service);
    const mount = spec?.template.container.mounts.find(({ target }) => target === path);
    const isKept = mount === undefined || (mount.kind === "volume" && isImageVolumeName(mount.volume));
    if (isKept || !tiesService) return [];
    const message = `${service}: the data that its running tasks have in ${path} is not copied to the new mount; it stays in a Docker volume on their nodes`;
    const hint = `to keep the data, save it first with \`davit cp ${service}:${path}\` and copy it back afterwards`;
    return [{ kind: "data_left_behind", subject: service, message, hint }];
  });
}

/** Call it before the deployment. Call the result with the plan, and again when the new tasks run. */
export async function createVolumeWarner(
  context: CliContext,
  { name, services }: StackSpec,
): Promise<(plan: DeployView, isRunning?: boolean) => Promise<void>> {
  const client = await context.client();
  const before = await listVolumes(context, name);
  const printed = new Set<string>();
  return async ({ steps }, isRunning = false) => {
    if (steps.every(({ kind }) => kind === "unchanged")) return;
    const volumes = isRunning ? await listVolumes(context, name) : before;
    const views =
      isRunning && services.some(({ unpinned }) => unpinned) ? await client("GET /v1/services", { stack: name }) : [];
    for (const spec of services) {
      if (!steps.some(({ kind, subject }) => kind !== "unchanged" && subject.name === spec.name)) continue;
      const own = volumes.filter(({ service }) => service === spec.name);
      const isImageKnown = views.some((view) => view.name === spec.name && view.healthy > 0);
      for (const warning of [
        ...own.flatMap((volume) => describeVolume(spec, volume) ?? []),
        ...(isImageKnown ? describeUnusedPaths(spec, own) : []),
      ]) {
        if (!printed.has(warning)) printInfo(context, `warning: ${warning}`);
        printed.add(warning);
      }
    }
  };
}

/** A stack that is not deployed yet has none. */
async function listVolumes(context: CliContext, name: string): Promise<readonly UnmountedVolumeView[]> {
  const client = await context.client();
  return (await client("GET /v1/stacks/{name}/unmounted-volumes", { name }).catch(ignoreNotFound)) ?? [];
}

function describeVolume(spec: ServiceSpec, { path, tiesService }: UnmountedVolumeView): string | undefined {
  const { name, template, unpinned = [], mode } = spec;
  const mount = template.container.mounts.find(({ target }) => target === path);
  if (mount !== undefined || unpinned.includes(path)) return undefined;
  const ifUnimportant = `If the data does not matter, as in a cache, set x-davit.unpinned: [${path}]`;
  if (!passesOnImageVolumes(spec))
    return `${name}: each new task starts without the data in its image's volume ${path}, because ${isJobMode(mode) ? "it is a job" : "its updates run old and new tasks side by side"}. To keep the data, set volumes: [${path}]. ${ifUnimportant}`;
  return tiesService && tyingImagePaths(spec, [path]).length > 0
    ? `${name} has data in its image's volume ${path}, so it stays on its node and waits while that host is down. ${ifUnimportant}`
    : undefined;
}

function describeUnusedPaths(
  { name, template, unpinned = [] }: ServiceSpec,
  volumes: readonly UnmountedVolumeView[],
): readonly string[] {
  const hostFolders = template.container.mounts.flatMap(({ kind, target }) => (kind === "bind" ? target : []));
  return unpinned
    .filter((path) => !hostFolders.includes(path) && !volumes.some((volume) => volume.path === path))
    .map(
      (path) =>
        `${name}: ${path} in x-davit.unpinned has no effect: it is neither a folder of the host nor a VOLUME of the image without a mount`,
    );
}

/** Warns of the data that these services leave on their node. Call this while their tasks still run. */
export async function warnOfUnmountedVolumes(context: CliContext, services: readonly ServiceView[]): Promise<void> {
  const leaving = services.filter(({ folderNodes = [] }) => folderNodes.length === 0);
  for (const stack of new Set(leaving.flatMap((service) => service.stack ?? [])))
    for (const { service, path } of await listVolumes(context, stack))
      if (leaving.some(({ name }) => name === service))
        printInfo(
          context,
          `warning: ${service}: its image declares a volume at ${path}, and on another node it starts without that data`,
        );
}
