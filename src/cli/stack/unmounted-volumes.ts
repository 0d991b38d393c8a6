// Warns if an image declares a `VOLUME` and the Compose file mounts nothing at that path. Docker Compose reuses such a
// volume for the next container. davit cannot do that, because the next task may run at the same time as the old one,
// or on another node.

import { posix } from "node:path";
import { listIfSupported } from "../../client/client.ts";
import type { ServiceView } from "../../contract/services.ts";
import type { StackSpec } from "../../core/model/service-spec.ts";
import { type CliContext, printInfo } from "../context.ts";

/**
 * Returns a function that prints the warnings and skips those that it has already printed. `davit deploy` calls that
 * function before it replaces any tasks, and again when the new images are running.
 */
export function createVolumeWarner(context: CliContext, stack: StackSpec): () => Promise<void> {
  const printedWarnings = new Set<string>();
  return async () => {
    const client = await context.client();
    const volumes = await listIfSupported(client("GET /v1/stacks/{name}/unmounted-volumes", { name: stack.name }));
    for (const { service, path } of volumes) {
      const mounts = stack.services.find(({ name }) => name === service)?.template.container.mounts;
      if (mounts === undefined) continue;
      const warning = mounts.some(({ target }) => posix.resolve("/", target) === path)
        ? `warning: ${service}: the data that its running tasks have in ${path} is not copied to the new mount; it stays in a Docker volume on their nodes`
        : unmountedVolumeWarning(service, path);
      if (!printedWarnings.has(warning)) printInfo(context, warning);
      printedWarnings.add(warning);
    }
  };
}

/**
 * Warns of the data that new tasks of these services will lack. Call this while the old tasks still run. Skips the
 * warnings in `printed`, and returns all that it has found.
 */
export async function warnOfUnmountedVolumes(
  context: CliContext,
  services: readonly ServiceView[],
  printed: readonly string[] = [],
): Promise<readonly string[]> {
  const client = await context.client();
  const warnings: string[] = [];
  for (const name of new Set(services.flatMap(({ stack }) => stack ?? [])))
    for (const { service, path } of await listIfSupported(client("GET /v1/stacks/{name}/unmounted-volumes", { name })))
      if (services.some((replaced) => replaced.name === service)) warnings.push(unmountedVolumeWarning(service, path));
  for (const warning of warnings) if (!printed.includes(warning)) printInfo(context, warning);
  return warnings;
}

function unmountedVolumeWarning(service: string, path: string): string {
  return `warning: ${service}: its image declares a volume at ${path}, but the file mounts nothing there, so each new task starts without the earlier data, which stays on its node (docker volume ls --filter name=davit-image-volume). To keep data from now on, add a volume: "volumes: [${path}]", or a named volume with its own x-davit.backup if the data needs backups. The new volume does not get the current data, so save the data first with davit cp`;
}
