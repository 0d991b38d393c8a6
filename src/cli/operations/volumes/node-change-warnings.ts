// Warns when a command takes services to another node: of the writable host folders that they leave behind, of
// constraints that the node does not meet, and of backups on the same node.

import type { VolumeView } from "#contract/volumes/volumes.ts";
import { DavitError } from "#core/base/errors.ts";
import { writableHostFolders } from "#core/facts/volumes/host-folders.ts";
import { placeOf } from "#core/facts/volumes/local-data.ts";
import { restoreTargetWarnings } from "#core/facts/volumes/restore-warnings.ts";
import { type CliContext, printInfo } from "../../base/context.ts";

/** Leaves out the services that stay on their nodes, and those that are gone. */
async function warnOfHostFolders(context: CliContext, refs: readonly string[], node: string): Promise<void> {
  const client = await context.client();
  const services = await Promise.all(
    refs.map((ref) => client("GET /v1/services/{ref}", { ref }).catch(skipIfNotFound)),
  );
  const folders = services.flat().flatMap(({ name, mode, spec, folderNodes = [] }) => {
    const paths = mode.kind === "global" || folderNodes.length > 0 ? [] : writableHostFolders(spec);
    return paths.length === 0 ? [] : [`${name} (${paths.join(", ")})`];
  });
  if (folders.length > 0)
    printInfo(
      context,
      `these services write to folders of ${node}, which davit does not move: ${folders.join("; ")}. On another node they start without that data, unless the folder is a share that is mounted there too`,
    );
}

function skipIfNotFound(error: unknown): never[] {
  if (error instanceof DavitError && error.code === "not_found") return [];
  throw error;
}

/** `volume` is the view from before its data changes to the node `target`. */
async function warnIfLeavingHostFolders(context: CliContext, volume: VolumeView, target: string): Promise<void> {
  const { nodes, tiedTo = nodes, services = [] } = volume;
  if (tiedTo.length > 0 && !tiedTo.includes(target)) await warnOfHostFolders(context, services, tiedTo.join(", "));
}

/** For commands that cannot refuse to leave data behind, as a move does, because its node may be lost. */
export async function warnIfLeavingHostData(context: CliContext, volume: VolumeView, target: string): Promise<void> {
  await warnIfLeavingHostFolders(context, volume, target);
  const client = await context.client();
  const leftNodes = [...volume.nodes, ...(volume.removedNodes ?? [])].filter((node) => node !== target);
  for (const { name, hostData = [] } of await client("GET /v1/services"))
    for (const data of hostData)
      if (data.kind === "imageVolume" && volume.services?.includes(name) === true && leftNodes.includes(data.node))
        printInfo(context, `warning: ${name} starts on ${target} without what ${placeOf(data)} has on ${data.node}`);
}

export async function warnOfUnmetConstraints(
  context: CliContext,
  { services = [] }: VolumeView,
  node: string,
): Promise<void> {
  const client = await context.client();
  const placements = await Promise.all(
    services.map((ref) => client("GET /v1/services/{ref}/explain", { ref }).catch(skipIfNotFound)),
  );
  for (const warning of restoreTargetWarnings(placements.flat(), node)) printInfo(context, `warning: ${warning}`);
}

export function warnIfTargetHasBackups(context: CliContext, { name, protection }: VolumeView, target: string): void {
  const { plans = [] } = protection ?? {};
  if (plans.length > 0 && plans.every(({ repository }) => repository.startsWith(`${target}:`)))
    printInfo(
      context,
      `warning: the backups of ${name} are on ${target} too, so the loss of that node would take both`,
    );
}
