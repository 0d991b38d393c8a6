// Defines `davit volume use`, which switches a volume back to earlier data: an old copy on another node, or data that
// an import or a restore replaced. A volume's current data is on its `nodes`, or on `tiedTo` if a global service has
// separate data on further nodes.

import { buildCommand } from "@stricli/core";
import type { DavitClient } from "#client/types.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { DavitError } from "#core/base/errors.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import {
  checkComesBackTogether,
  describeSameMoment,
  findSameMoment,
  relatedVolumes,
  type SameMoment,
} from "#core/volumes/same-moment.ts";
import { askYesNo, type CliContext, printInfo, printResult } from "../../base/context.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { VOLUME_REF } from "../../base/refs.ts";
import { nodeWithoutCoordinator, useLocalVolume } from "../../operations/nodes/local-node.ts";
import { warnIfLeavingHostData } from "../../operations/volumes/node-change-warnings.ts";
import { hasDataGuards } from "../../operations/volumes/read-risks.ts";
import {
  type TransferWaitFlags,
  waitForServicesOf,
  waitForTransfer,
} from "../../operations/volumes/wait-for-transfer.ts";
import { WAIT_FLAGS } from "../../operations/wait/wait.ts";
import { renderLastUse, withNotes } from "./copy-labels.ts";

type UseFlags = TransferWaitFlags & { readonly node?: string; readonly yes: boolean };

/** davit volume use VOLUME [--node NODE] */
export const volumeUse = buildCommand<UseFlags, [string], CliContext>({
  docs: {
    brief: "bring back old data of a volume",
    fullDescription:
      "With --node, the services of the volume restart on that node, with the data that is stored there. The other volumes of these services switch to that node too: the command names them first, and asks. To undo an import or a restore, name the volume with the old data, such as shop_data.replaced-1a2b3c4d. Nothing is deleted: the data that was in use stays until davit volume prune. While no coordinator answers, run it on NODE itself to start services that wait there after a reboot.",
  },
  parameters: {
    positional: VOLUME_REF,
    flags: {
      node: stringFlag("NODE", "the node whose data to use"),
      yes: booleanFlag("do not ask"),
      detach: WAIT_FLAGS.detach,
      timeout: WAIT_FLAGS.timeout,
    },
    aliases: { y: "yes" },
  },
  async func({ node, yes, ...waitFlags }, ref) {
    const volumesBefore = await listVolumesOrUseLocally(this, ref, node);
    if (volumesBefore === undefined) return;
    const client = await this.client();
    const used = await client("GET /v1/volumes/{ref}", { ref });
    const isGuarded = await hasDataGuards(client);
    const effects = await (isGuarded ? readEffects : deriveEffects)(client, volumesBefore, used, node);
    if (!(await confirmEffects(this, volumesBefore, used, { ...effects, yes })))
      return printInfo(this, "nothing was changed");
    const body = node === undefined ? {} : { node, ...(isGuarded && { otherVolumes: effects.others?.volumes ?? [] }) };
    const volume = await requestUse(this, ref, body, waitFlags);
    if (volume === undefined) return;
    const before = volumesBefore.find(({ id }) => id === volume.id);
    const [target] = volume.transfer === undefined ? (volume.tiedTo ?? volume.nodes) : [volume.transfer.to];
    if (before !== undefined && target !== undefined) await warnIfLeavingHostData(this, before, target);
    if (node === undefined || volume.transfer !== undefined) {
      await waitForTransfer(this, volume, waitFlags);
      return;
    }
    const related = relatedVolumes(await client("GET /v1/volumes"), volume.name);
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
          `warning: ${name} has gone back to its old data too, because a service mounts both. If you need the data that it had until now: davit volume export ${name} --node ${previousNode} > new.tar, then davit volume import ${name} < new.tar`,
        );
    }
    await waitForServicesOf(this, volume.id, waitFlags);
  },
});

/** Returns undefined if no coordinator answers, and this machine's agent has carried out the command instead. */
async function listVolumesOrUseLocally(
  context: CliContext,
  ref: string,
  node: string | undefined,
): Promise<readonly VolumeView[] | undefined> {
  try {
    const client = await context.client();
    return await client("GET /v1/volumes");
  } catch (error) {
    const local = nodeWithoutCoordinator(context, error);
    if (local !== undefined && local.name === node && (await useLocalVolume(context, local, ref))) return undefined;
    throw error;
  }
}

/** First moves replaced data to its volume's node, if the coordinator requires that. Returns undefined after Ctrl-C. */
async function requestUse(
  context: CliContext,
  ref: string,
  body: { readonly node?: string; readonly otherVolumes?: readonly string[] },
  flags: TransferWaitFlags,
): Promise<VolumeView | undefined> {
  const client = await context.client();
  const use = (): Promise<VolumeView> => client("POST /v1/volumes/{ref}/use", { ref, body });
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

/** What the command means for other volumes. `others` go back to their data on a node. */
type Effects = {
  readonly sameMoment: SameMoment | undefined;
  readonly others: NonNullable<VolumeView["switchesWith"]>[number] | undefined;
};

async function readEffects(
  client: DavitClient,
  volumes: readonly VolumeView[],
  used: VolumeView,
  node: string | undefined,
): Promise<Effects> {
  const { sameMoment } =
    volumes.flatMap(({ replacedData = [] }) => replacedData).find(({ name }) => name === used.name) ?? {};
  if (node === undefined) return { sameMoment, others: undefined };
  try {
    const { switchesWith } = await client("POST /v1/volumes/{ref}/use", { ref: used.id, dryRun: true, body: { node } });
    return { sameMoment, others: switchesWith?.[0] };
  } catch (error) {
    // If the node is down, the real request still cancels a deletion that waits there.
    if (error instanceof DavitError && error.code === "unavailable") return { sameMoment, others: undefined };
    throw error;
  }
}

/** An older coordinator has no dry run, and does not keep the data of one moment together. */
async function deriveEffects(
  client: DavitClient,
  volumes: readonly VolumeView[],
  used: VolumeView,
  nodeRef: string | undefined,
): Promise<Effects> {
  const active = (await client("GET /v1/services")).filter(
    ({ mode, stopped, asleep, desired }) => !isJobMode(mode) && stopped !== true && (desired > 0 || asleep === true),
  );
  const original = used.replaced?.volume ?? used.name;
  const sameMoment =
    used.replaced &&
    findSameMoment(used.name, original, {
      volumeNames: volumes.map(({ name }) => name),
      servicesOf: (volume) => volumes.find(({ name }) => name === volume)?.services ?? [],
      isActive: (service) => active.some(({ name }) => name === service),
    });
  checkComesBackTogether(used.name, sameMoment);
  if (nodeRef === undefined) return { sameMoment, others: undefined };
  const { name: node } = await client("GET /v1/nodes/{ref}", { ref: nodeRef });
  const names = relatedVolumes(volumes, original)
    .filter(({ name, replica = used.replica }) => name !== original && replica === (used.replica ?? replica))
    .flatMap(({ name, oldOn = [], copy }) => (oldOn.includes(node) || copy?.node === node ? name : []));
  return { sameMoment, others: names.length === 0 ? undefined : { node, volumes: names } };
}

/** Names the other volumes that are affected. Returns false if the user does not want them to go back. */
async function confirmEffects(
  context: CliContext,
  volumes: readonly VolumeView[],
  used: VolumeView,
  { sameMoment, others, yes }: Effects & { readonly yes: boolean },
): Promise<boolean> {
  if (sameMoment?.activeServices.length === 0)
    printInfo(
      context,
      `warning: ${describeSameMoment(sameMoment)}. Before you start the services, bring back what they need of that too`,
    );
  if (others === undefined) return true;
  const names = [used.name, ...others.volumes];
  printInfo(context, `these volumes go back to their data on ${others.node}, because services mount them together:`);
  for (const name of names) {
    const { lastUsed } = volumes.find((volume) => volume.name === name) ?? {};
    printInfo(context, `  ${withNotes(name, renderLastUse(lastUsed, others.node, context.nowMs()))}`);
  }
  if (yes) return true;
  if (context.canPrompt) return await askYesNo(context, `Take back ${names.join(", ")}?`);
  printInfo(context, "there is no terminal, so davit takes them back without asking");
  return true;
}
