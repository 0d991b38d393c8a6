// Defines `davit volume use`, which switches a volume back to earlier data: an old copy on another node, or data that
// an import or a restore replaced. A volume's current data is on its `nodes`, or on `tiedTo` if a global service has
// separate data on further nodes.

import { buildCommand } from "@stricli/core";
import type { VolumeView } from "../../contract/volumes.ts";
import { DavitError } from "../../core/model/errors.ts";
import { isJobMode } from "../../core/model/service-spec.ts";
import { type CliContext, printInfo, printResult } from "../context.ts";
import { singleRefArgument, completeVolumeNames } from "../refs.ts";
import { WAIT_FLAGS } from "../wait.ts";
import { type TransferWaitFlags, waitForServicesOf, waitForTransfer } from "./data.ts";
import { warnIfLeavingHostFolders } from "./node-change-warnings.ts";

/** davit volume use VOLUME [--node NODE] */
export const volumeUse = buildCommand<TransferWaitFlags & { readonly node?: string }, [string], CliContext>({
  docs: {
    brief: "bring back an old copy of a volume, or data that was replaced",
    fullDescription:
      "With --node, the services of the volume restart on that node, with the copy that is stored there. The other volumes of these services switch to that node too. To undo an import or a restore, name the replaced data, such as shop_data.replaced-1a2b3c4d. Nothing is deleted: the data that was in use stays until davit volume prune.",
  },
  parameters: {
    positional: singleRefArgument("VOLUME", "name, ID or start of the ID", completeVolumeNames),
    flags: {
      node: { kind: "parsed", parse: String, optional: true, brief: "the node whose copy to use", placeholder: "NODE" },
      detach: WAIT_FLAGS.detach,
      timeout: WAIT_FLAGS.timeout,
    },
  },
  async func({ node, ...waitFlags }, ref) {
    const client = await this.client();
    const volumesBefore = await client("GET /v1/volumes");
    await checkStaysConsistent(this, volumesBefore, ref);
    const volume = await requestUse(this, ref, node, waitFlags);
    if (volume === undefined) return;
    const before = volumesBefore.find(({ id }) => id === volume.id);
    const [target] = volume.transfer === undefined ? (volume.tiedTo ?? volume.nodes) : [volume.transfer.to];
    if (before !== undefined && target !== undefined) await warnIfLeavingHostFolders(this, before, target);
    if (node === undefined || volume.transfer !== undefined) {
      await waitForTransfer(this, volume, waitFlags);
      return;
    }
    const related = relatedVolumes(await client("GET /v1/volumes"), volume.id);
    for (const { id, name, nodes, tiedTo = nodes, oldOn: nodesWithOldCopy = [] } of related) {
      const previous = volumesBefore.find((other) => other.id === id);
      if (id !== volume.id && (previous?.tiedTo ?? previous?.nodes ?? tiedTo).join() === tiedTo.join()) continue;
      const note =
        nodesWithOldCopy.length === 0
          ? ""
          : `; the data on ${nodesWithOldCopy.join(", ")} stays until davit volume prune`;
      printResult(this, `${name} is used on ${tiedTo.join()} from now on${note}`);
      const [previousNode] = previous?.tiedTo ?? previous?.nodes ?? [];
      if (id !== volume.id && previousNode !== undefined && nodesWithOldCopy.includes(previousNode))
        printInfo(
          this,
          `warning: ${name} has gone back to its old copy too, because a service mounts both. If you need the data that it had until now: davit volume export ${name} --node ${previousNode} > new.tar, then davit volume import ${name} < new.tar`,
        );
    }
    await waitForServicesOf(this, volume.id, waitFlags);
  },
});

/** First moves replaced data to its volume's node, if the coordinator requires that. Returns undefined after Ctrl-C. */
async function requestUse(
  context: CliContext,
  ref: string,
  node: string | undefined,
  flags: TransferWaitFlags,
): Promise<VolumeView | undefined> {
  const client = await context.client();
  const use = (): Promise<VolumeView> =>
    client("POST /v1/volumes/{ref}/use", { ref, body: node === undefined ? {} : { node } });
  try {
    return await use();
  } catch (error) {
    if (!(error instanceof DavitError) || error.kind !== "move_needed" || flags.detach) throw error;
    const { name, replaced } = await client("GET /v1/volumes/{ref}", { ref });
    const { nodes, tiedTo: [target] = nodes } = await client("GET /v1/volumes/{ref}", { ref: replaced?.volume ?? ref });
    if (target === undefined) throw error;
    printInfo(
      context,
      `${name} first moves to ${target}, so that the other volumes of its services keep their data. If you interrupt this, run the command again`,
    );
    const moving = await client("POST /v1/volumes/{ref}/move", { ref, body: { node: target } });
    if (moving.transfer === undefined) throw error;
    return (await waitForTransfer(context, moving, flags)) ? await use() : undefined;
  }
}

/**
 * Volumes that a service mounts together, such as a database and its log, must be from the same moment. Throws
 * `conflict` if replaced data has such companions, and the services would start before those can be brought back too.
 */
async function checkStaysConsistent(context: CliContext, volumes: readonly VolumeView[], ref: string): Promise<void> {
  const client = await context.client();
  const { name, replaced } = await client("GET /v1/volumes/{ref}", { ref });
  const original = volumes.find((volume) => volume.name === replaced?.volume);
  if (original === undefined) return;
  const related = relatedVolumes(volumes, original.id);
  // The data that one operation has set aside has the same suffix.
  const companions = related
    .map((volume) => volume.name + name.slice(original.name.length))
    .filter((other) => other !== name && volumes.some((volume) => volume.name === other));
  if (companions.length === 0) return;
  const reason = `${companions.join(", ")} ${companions.length === 1 ? "is" : "are"} from the same moment`;
  const active = (await client("GET /v1/services"))
    .filter(({ mode }) => !isJobMode(mode))
    .filter(
      ({ name: service, stopped, asleep, desired }) =>
        stopped !== true && (desired > 0 || asleep === true) && original.services?.includes(service) === true,
    );
  if (active.length === 0)
    return printInfo(
      context,
      `warning: ${reason}. Before you start the services, bring back what they need of that too`,
    );
  const names = active.map((service) => service.name).join(" ");
  throw new DavitError("conflict", `cannot use ${name} alone while its services run: ${reason}`, {
    hint: `run davit stop ${names}, then davit volume use for each that you need, then davit start ${names}`,
  });
}

/** Returns the volume and those that can change their node with it, because a service mounts both. */
function relatedVolumes(volumes: readonly VolumeView[], id: string): readonly VolumeView[] {
  const group = new Set(volumes.filter((volume) => volume.id === id));
  // The loop also visits the volumes that it adds to the set.
  for (const { services = [] } of group)
    for (const other of volumes) if (other.services?.some((service) => services.includes(service))) group.add(other);
  return volumes.filter((volume) => group.has(volume));
}
