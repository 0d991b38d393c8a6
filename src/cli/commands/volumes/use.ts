// Defines `davit volume use`, which switches a volume back to earlier data: an old copy on another node, or data that
// an import or a restore replaced. A volume's current data is on its `nodes`, or on `tiedTo` if a global service has
// separate data on further nodes.

import { buildCommand } from "@stricli/core";
import type { DavitClient } from "#client/types.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type Danger, DavitError } from "#core/base/errors.ts";
import { otherVolumeDanger } from "#core/commands/volumes/switch-dangers.ts";
import { describeSameMoment, relatedVolumes, type SameMoment } from "#core/volumes/same-moment.ts";
import { Consent, YES_FLAG } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { stringFlag } from "../../base/flags.ts";
import { VOLUME_REF } from "../../base/refs.ts";
import { nodeWithoutCoordinator, useLocalVolume } from "../../operations/nodes/local-node.ts";
import { warnIfLeavingHostData } from "../../operations/volumes/node-change-warnings.ts";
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
      "With --node, the services of the volume restart on that node, with the data that is stored there. The other volumes of these services switch to that node too: the command names them first, and asks. A script needs --yes for that. To undo an import or a restore, name the volume with the old data, such as shop_data.replaced-1a2b3c4d. Nothing is deleted: the data that was in use stays until davit volume prune. While no coordinator answers, run it on NODE itself to start services that wait there after a reboot.",
  },
  parameters: {
    positional: VOLUME_REF,
    flags: {
      node: stringFlag("NODE", "the node whose data to use"),
      yes: YES_FLAG,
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
    const effects = await readEffects(client, volumesBefore, used, node);
    if (effects.sameMoment?.activeServices.length === 0)
      printInfo(
        this,
        `warning: ${describeSameMoment(effects.sameMoment)}. Before you start the services, bring back what they need of that too`,
      );
    const consent = new Consent(this, { yes });
    await consent.require(otherVolumeDangers(volumesBefore, used, effects, this.nowMs()));
    const body = node === undefined ? {} : { node, otherVolumes: effects.others?.volumes ?? [] };
    const volume = await requestUse(this, consent, ref, body, waitFlags);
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
          : `; the data on ${nodesWithOldCopy.join(", ")} stays until \`davit volume prune\``;
      printResult(this, `${name} is used on ${tiedTo.join()} from now on${note}`);
      const [previousNode] = previous?.tiedTo ?? previous?.nodes ?? [];
      if (id !== volume.id && previousNode !== undefined && nodesWithOldCopy.includes(previousNode))
        printInfo(
          this,
          `warning: ${name} has gone back to its old data too, because a service mounts both. If you need the data that it had until now: \`davit volume export ${name} --node ${previousNode} > new.tar\`, then \`davit volume import ${name} < new.tar\``,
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
  consent: Consent,
  ref: string,
  body: { readonly node?: string; readonly otherVolumes?: readonly string[] },
  flags: TransferWaitFlags,
): Promise<VolumeView | undefined> {
  const client = await context.client();
  const use = (): Promise<VolumeView> =>
    consent.send((options) => client("POST /v1/volumes/{ref}/use", { ref, body }, options));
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
    const moving = await consent.send((options) =>
      client("POST /v1/volumes/{ref}/move", { ref, body: { node: target } }, options),
    );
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

function otherVolumeDangers(
  volumes: readonly VolumeView[],
  used: VolumeView,
  { others }: Effects,
  nowMs: number,
): readonly Danger[] {
  if (others === undefined) return [];
  const { node } = others;
  return others.volumes.map((name) => {
    const { lastUsed } = volumes.find((volume) => volume.name === name) ?? {};
    return otherVolumeDanger(used.name, name, node, withNotes(name, renderLastUse(lastUsed, node, nowMs)));
  });
}
