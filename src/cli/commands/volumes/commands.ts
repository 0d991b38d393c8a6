// Defines the `davit volume` commands `ls`, `inspect`, `rm`, `forget`, `adopt` and `promote`, and lists all commands of
// the group.

import { buildCommand } from "@stricli/core";
import { formatAge } from "#client/units.ts";
import type { VolumeDeletionView, VolumeSizeView, VolumeView } from "#contract/volumes/volumes.ts";
import { promotionWarnings, volumesCopiedWith } from "#core/facts/volumes/promotion-warnings.ts";
import { isHostPath } from "#core/protocol/cluster-backup-calls.ts";
import { Consent, YES_FLAG, type YesFlag } from "../../base/consent.ts";
import {
  ALWAYS_JSON_FLAG,
  type CliContext,
  type Commands,
  JSON_FLAG,
  printInfo,
  printResult,
  printJson,
} from "../../base/context.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { VOLUME_REF, VOLUME_REFS } from "../../base/refs.ts";
import { findPromotionDangers } from "../../operations/nodes/find-dangers.ts";
import { warnIfLeavingHostData } from "../../operations/volumes/node-change-warnings.ts";
import { renderDeletions, waitForDeletions } from "../../operations/volumes/pending-deletions.ts";
import { waitForTransfer } from "../../operations/volumes/wait-for-transfer.ts";
import { WAIT_FLAGS } from "../../operations/wait/wait.ts";
import { renderTable, tableWidth } from "../../render/table.ts";
import { renderBackup, volumeBackup, volumeSnapshots } from "./backup.ts";
import { cancelledDeletions, checkNoneCancelled } from "./cancelled-deletions.ts";
import { renderLastUse, renderSizeWithAge, withNotes } from "./copy-labels.ts";
import { volumeExport, volumeImport, volumeMove } from "./data.ts";
import { volumePrune } from "./prune.ts";
import { volumeRestore } from "./restore.ts";
import { volumeUse } from "./use.ts";

/** davit volume ls */
const volumeLs = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "list the volumes, with the location and size of their data" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const volumes = await client("GET /v1/volumes");
    const sizes = volumes.length === 0 ? [] : await client("GET /v1/volume-sizes", { lastKnown: !json });
    if (json)
      return printJson(
        this,
        volumes.map((volume) => withSizes(volume, sizes)),
      );
    if (volumes.length === 0)
      printResult(this, "there are no volumes yet: davit creates them for the services of Compose files");
    else printResult(this, renderVolumes(volumes, sizes, this.nowMs(), tableWidth(this)));
    for (const line of volumes.flatMap(renderWarnings)) printInfo(this, line);
    // `davit stack ls` shows the expiry only while the preview has services.
    for (const { name, expiresAt, services = [] } of volumes)
      if (expiresAt !== undefined && services.length === 0)
        printInfo(this, `${name} belongs to a preview, so davit deletes it at ${expiresAt}`);
    for (const { name, copy } of volumes)
      if (copy?.message !== undefined)
        printInfo(this, `the copy of ${name} on ${copy.node} is not being updated: ${copy.message}`);
    for (const { name, transfer } of volumes)
      if (transfer?.message !== undefined) {
        const action = transfer.from === undefined ? `import ${name} on` : `move ${name} to`;
        printInfo(this, `the last try to ${action} ${transfer.to} failed: ${transfer.message}`);
      }
    for (const line of renderDeletions(await client("GET /v1/volume-deletions"))) printInfo(this, line);
  },
});

/**
 * Renders the table of volumes. `copy` is the volume's standby copy on a second node; this file also calls it the
 * replica. `oldOn` lists the nodes with stale data (outdated copies). `replaced` marks a volume that holds the data
 * from before an import or restore. `isMissing` means that the data was deleted outside davit.
 */
function renderVolumes(
  volumes: readonly VolumeView[],
  sizes: readonly VolumeSizeView[],
  nowMs: number,
  width?: number,
): string {
  const rows = volumes.map((volume) => {
    const { name, driver, services = [], replaced, transfer } = volume;
    const copies = describeCopies(volume, nowMs);
    const locations = [...copies.map(({ label }) => label), ...(transfer ? [renderTransferTarget(transfer)] : [])];
    return [
      name,
      driver,
      locations.join(", ") || "-",
      copies.map(({ node }) => renderSizeWithAge(sizes, name, node, nowMs)).join(", ") || "-",
      services.join(", ") ||
        (replaced === undefined ? "-" : `- (old data, set aside ${formatAge(replaced.at, nowMs)} ago)`),
      renderBackup(volume, nowMs),
    ];
  });
  return renderTable(["NAME", "DRIVER", "DATA ON", "SIZE", "SERVICES", "LAST BACKUP"], rows, width, ["DRIVER"]);
}

type CopyLabel = { readonly node: string; readonly label: string };

/**
 * Lists the current data, the second copy, and the old copies, newest first. While the volume is on hold, davit does
 * not know which data is current. No copy is called old then, and the one that was used last comes first. If a global
 * service also mounts the volume, `tiedTo` lists the nodes whose data the other services use.
 */
function describeCopies(volume: VolumeView, nowMs: number): readonly CopyLabel[] {
  const { removedNodes = [], copy, oldOn = [], lastUsed, isMissing, tiedTo, emptyOn, hold } = volume;
  // A global service is also placed on a node with an old or second copy, although its task does not start there.
  const nodes = volume.nodes.filter((node) => !oldOn.includes(node) && node !== copy?.node);
  const describe = (node: string, ...notes: readonly (string | undefined)[]): CopyLabel => ({
    node,
    label: withNotes(node, ...notes, emptyOn?.includes(node) === true ? "empty" : undefined),
  });
  const describeData = (node: string): CopyLabel => {
    const lastUse = renderLastUse(lastUsed, node, nowMs);
    if (!nodes.includes(node)) return describe(node, hold === undefined ? "old data" : undefined, lastUse);
    return describe(
      node,
      isMissing === true ? "data not found" : lastUse,
      tiedTo?.includes(node) === true ? "used by all services" : undefined,
    );
  };
  const [first, last] =
    hold === undefined ? [nodes, lastUsedFirst(oldOn, lastUsed)] : [lastUsedFirst([...nodes, ...oldOn], lastUsed), []];
  return [
    ...first.map(describeData),
    ...removedNodes.map((node) => describe(node, "removed")),
    ...(copy === undefined ? [] : [describe(copy.node, renderReplicaAge(copy, nowMs))]),
    ...last.map(describeData),
  ];
}

function lastUsedFirst(nodes: readonly string[], lastUsed: VolumeView["lastUsed"] = []): readonly string[] {
  const timeOf = (node: string): number => {
    const { at, isInUse } = lastUsed.find((entry) => entry.node === node) ?? {};
    if (isInUse === true) return Number.MAX_SAFE_INTEGER;
    return at === undefined ? 0 : Date.parse(at);
  };
  return nodes.toSorted((a, b) => timeOf(b) - timeOf(a));
}

/** Returns the warnings for a volume. If `hold` is set, davit starts no new tasks that use the volume. */
function renderWarnings({
  name,
  hold,
  isMissing,
  nodes,
  noCopyReason,
  copy,
  otherDataOn = [],
}: VolumeView): readonly string[] {
  const copyState = copy === undefined ? "has no second copy" : `cannot use its second copy on ${copy.node}`;
  return [
    ...(hold === undefined ? [] : [`davit starts no new tasks with volume ${name}: ${hold.reason}\n  ${hold.hint}`]),
    ...(isMissing === true ? [`${name} is gone from ${nodes.join()}: \`davit status\` shows how to get it back`] : []),
    ...otherDataOn.map(
      (node) =>
        `${node} has a Docker volume ${name} that davit did not make, and leaves alone. To use its data instead: \`davit volume use ${name} --node ${node}\``,
    ),
    ...(noCopyReason === undefined ? [] : [`${name} ${copyState}: ${noCopyReason}`]),
  ];
}

function renderTransferTarget({ from, to, message, waitsFor }: NonNullable<VolumeView["transfer"]>): string {
  const progress = waitsFor === undefined ? "under way" : `waiting for ${waitsFor.join(" and ")}`;
  return `${to} (${from === undefined ? "import" : "move"} ${message === undefined ? progress : "failing"})`;
}

function renderReplicaAge(replica: VolumeView["copy"], nowMs: number): string {
  if (replica?.at !== undefined)
    return `second copy${replica.isOfEarlierData === true ? " of old data" : ""}, ${formatAge(replica.at, nowMs)} old`;
  return replica?.message === undefined ? "first copy under way" : "first copy failing";
}

/** Adds the size of the data on each node to the API's view of a volume. */
function withSizes(volume: VolumeView, sizes: readonly VolumeSizeView[]): VolumeView & { readonly sizes: object } {
  const volumeSizes = sizes.filter((size) => size.volume === volume.name);
  return { ...volume, sizes: volumeSizes.map(({ volume: _volume, ...size }) => size) };
}

/** davit volume inspect VOLUME */
const volumeInspect = buildCommand<{ readonly json: boolean }, [string], CliContext>({
  docs: { brief: "show one volume as JSON" },
  parameters: {
    positional: VOLUME_REF,
    flags: { json: ALWAYS_JSON_FLAG },
  },
  async func(_flags, ref) {
    const client = await this.client();
    const volume = await client("GET /v1/volumes/{ref}", { ref });
    printJson(this, withSizes(volume, await client("GET /v1/volume-sizes", { volume: volume.id })));
  },
});

type RmFlags = YesFlag & { readonly keepData: boolean; readonly detach: boolean; readonly timeout?: number };

/** davit volume rm VOLUME… */
const volumeRm = buildCommand<RmFlags, string[], CliContext>({
  docs: {
    brief: "remove volumes that no service uses, and delete their data",
    fullDescription:
      "Deletes the data on all nodes. A terminal asks first, and a script does not. If a node is down, its data is deleted when it is back. The data of an external volume stays, unless a stack has created that volume.",
  },
  parameters: {
    positional: VOLUME_REFS,
    flags: {
      keepData: booleanFlag("remove the volume from davit, but keep its files on the nodes"),
      yes: YES_FLAG,
      detach: WAIT_FLAGS.detach,
      timeout: WAIT_FLAGS.timeout,
    },
    aliases: { y: "yes" },
  },
  async func({ keepData, yes, detach, timeout }, ...refs) {
    const client = await this.client();
    const volumes = await Promise.all(refs.map((ref) => client("GET /v1/volumes/{ref}", { ref })));
    const deleted = volumes.flatMap(({ name, external }) => (keepData || external ? [] : name));
    if (deleted.length > 0) await new Consent(this, { yes }).confirm(`Delete the data of ${deleted.join(", ")}?`);
    const removedNames = new Set<string>();
    const earlier = keepData || detach ? [] : await cancelledDeletions(this);
    for (const { id, name, external } of volumes) {
      const keepsData = keepData || external;
      await client("DELETE /v1/volumes/{ref}", { ref: id, data: !keepsData });
      printResult(this, `removed volume ${name}${keepsData ? "; its data stays" : ""}`);
      removedNames.add(name);
    }
    if (keepData || detach) return;
    await waitForDeletions(this, ({ volume }) => removedNames.has(volume), timeout);
    await checkNoneCancelled(this, removedNames, earlier.at(-1)?.seq);
  },
});

/**
 * davit volume forget VOLUME: abandons the volume's data on its current node, so that its services can start on another
 * node.
 */
const volumeForget = buildCommand<YesFlag & { readonly node?: string }, string[], CliContext>({
  docs: {
    brief: "start the services of a volume without its data",
    fullDescription:
      "Use it if the node with the data does not come back. The services of the volume start on another node, with an EMPTY volume. The old data and the second copy stay on their hosts: davit volume use brings them back.",
  },
  parameters: {
    positional: VOLUME_REFS,
    flags: {
      node: stringFlag(
        "NODE",
        "start the services on this node; if it has data under this name, they get it, as with volume adopt",
      ),
      yes: YES_FLAG,
    },
    aliases: { y: "yes" },
  },
  async func(flags, ...refs) {
    const client = await this.client();
    // A mistyped name must fail the command before it gives up any data.
    for (const ref of refs) await client("GET /v1/volumes/{ref}", { ref });
    for (const ref of refs) await abandonData.call(this, flags, ref);
  },
});

/** davit volume adopt VOLUME --node NODE. */
const volumeAdopt = buildCommand<YesFlag & { readonly node: string }, [string], CliContext>({
  docs: {
    brief: "start the services of a volume with data that you have put on a node",
    fullDescription:
      "The services of the volume start on that node, with the Docker volume that has the volume's name there. Use it for data from before davit, or for a volume that you have filled yourself. davit does not check that data. Nothing is deleted: davit volume use brings back the data that was in use on another node. With the path of a host's folder in place of VOLUME, the services that wait for that folder start with whatever is there, even if it is empty.",
  },
  parameters: {
    positional: VOLUME_REF,
    flags: {
      node: { kind: "parsed", parse: String, brief: "the node that has the data", placeholder: "NODE" },
      yes: YES_FLAG,
    },
    aliases: { y: "yes" },
  },
  async func(flags, ref) {
    if (!isHostPath(ref)) return await abandonData.call(this, flags, ref);
    const client = await this.client();
    const node = await client("POST /v1/nodes/{ref}/adopt-folder", { ref: flags.node, body: { path: ref } });
    printResult(this, `the services of ${ref} start on ${node.name} with whatever is there, even if that is nothing`);
  },
});

/** Gives up the data that a volume has now. Its services get the data on `node`, or else an empty volume. */
async function abandonData(
  this: CliContext,
  { node, yes }: YesFlag & { readonly node?: string },
  ref: string,
): Promise<void> {
  const client = await this.client();
  const before = await client("GET /v1/volumes/{ref}", { ref });
  const deletions = await client("GET /v1/volume-deletions");
  const volume = await new Consent(this, { yes }).send((options) =>
    client("POST /v1/volumes/{ref}/forget", { ref, body: node === undefined ? {} : { node } }, options),
  );
  const { name } = volume;
  // A transfer from before the command is about to end, and has nothing to do with the empty volume.
  const isNewTransfer = volume.transfer?.to !== before.transfer?.to || volume.transfer?.from !== before.transfer?.from;
  const replacedCopyNode = node === undefined && isNewTransfer ? volume.transfer?.to : undefined;
  if (before.copy?.at !== undefined && before.copy.node !== (node ?? replacedCopyNode))
    printInfo(
      this,
      `${name} has a second copy on ${before.copy.node}, ${formatAge(before.copy.at, this.nowMs())} old, which davit keeps. To use it instead: \`davit volume use ${name} --node ${before.copy.node}\``,
    );
  if (replacedCopyNode !== undefined) {
    printInfo(
      this,
      `every suitable node has a copy of ${name}, so an empty volume takes the place of the copy on ${replacedCopyNode}. davit keeps that copy, and \`davit volume use\` brings it back`,
    );
    await waitForTransfer(this, volume, { detach: false });
    return;
  }
  if (
    node !== undefined &&
    volume.nodes.length > 1 &&
    volume.nodes.includes(node) &&
    volume.tiedTo?.includes(node) !== true
  )
    return printResult(
      this,
      `the global service starts on ${node} with whatever ${name} holds there; the other nodes keep their data`,
    );
  // The backups of the whole cluster go on.
  if (node !== undefined && before.backup?.lastAt !== undefined && before.backup.repository !== undefined)
    printInfo(
      this,
      `davit cannot tell whether the data now in use is that of the earlier backups, so backups of ${name} pause. If the data is right, run \`davit volume backup ${name} --force\``,
    );
  if (node !== undefined)
    for (const target of volume.tiedTo ?? volume.nodes) warnIfNoKnownData(this, before, deletions, target);
  printResult(
    this,
    node === undefined
      ? `the services of ${name} start with ${volume.folder === undefined ? "an empty volume" : `only what was deployed of '${volume.folder}'`}, once a node can run them; the old data stays on its node`
      : `${name} is used on ${node} from now on`,
  );
}

/**
 * Warns if davit has no record of the volume's data on the target node. This is not an error, because a user may have
 * copied the data there.
 */
function warnIfNoKnownData(
  context: CliContext,
  { name, nodes, oldOn = [], otherDataOn = [], copy }: VolumeView,
  deletions: readonly VolumeDeletionView[],
  target: string,
): void {
  const pendingDeletionNodes = deletions.find(({ volume }) => volume === name)?.nodes.map(({ node }) => node) ?? [];
  if ([...nodes, ...oldOn, ...otherDataOn, ...pendingDeletionNodes, copy?.node].includes(target)) return;
  const [previous] = nodes;
  const undoHint = previous === undefined ? "" : `\n  to go back: \`davit volume use ${name} --node ${previous}\``;
  printInfo(
    context,
    `warning: davit knows of no data of ${name} on ${target}: unless you have put some there, the volume is EMPTY${undoHint}`,
  );
}

/** davit volume promote VOLUME: starts the volume's services from its replica, the second copy on another node. */
const volumePromote = buildCommand<YesFlag, [string], CliContext>({
  docs: {
    brief: "start the services of a volume from its second copy, because its node is lost",
    fullDescription:
      "For volumes with x-davit.copies: 2. Shows the age of the copy, and on a terminal asks for confirmation. A script needs --yes if the copy is empty or outdated. Data written later stays on the lost node as old data, which is not used again unless you name that node in davit volume use. The command also works if the data was deleted from its node.",
  },
  parameters: {
    positional: VOLUME_REF,
    flags: { yes: YES_FLAG },
    aliases: { y: "yes" },
  },
  async func(flags, ref) {
    const client = await this.client();
    const consent = new Consent(this, flags);
    const before = await client("GET /v1/volumes/{ref}", { ref });
    const { id, name, copy: replica, nodes, removedNodes = [], isMissing } = before;
    // On hold, `nodes` need not have the newest data, and the coordinator refuses the promotion.
    if (replica?.at !== undefined && before.hold === undefined) {
      const age = formatAge(replica.at, this.nowMs());
      const source = [...nodes, ...removedNodes].join() || "the node that had the data";
      printInfo(
        this,
        `the copy of ${name} on ${replica.node} is ${age} old: what was written later is ${isMissing === true ? "lost" : `only on ${source}`}`,
      );
      await warnIfLeavingHostData(this, before, replica.node);
      const warnings = promotionWarnings(before, {
        volumes: await client("GET /v1/volumes"),
        nodes: await client("GET /v1/nodes"),
        formatAge: (time) => formatAge(time, this.nowMs()),
      });
      for (const warning of warnings) printInfo(this, `warning: ${warning}`);
      await consent.confirm("Use the copy?", await findPromotionDangers(client, before));
    }
    const copiedTogether = volumesCopiedWith(await client("GET /v1/volumes"), id);
    const promoted = await consent.send((options) => client("POST /v1/volumes/{ref}/promote", { ref: id }, options));
    // If a service mounts several volumes, they are all promoted together.
    const promotedTogether = (await client("GET /v1/volumes")).filter((other) =>
      copiedTogether.some((earlier) => earlier.id === other.id && earlier.nodes.join() !== other.nodes.join()),
    );
    for (const volume of [promoted, ...promotedTogether])
      printResult(this, `${volume.name} is used on ${volume.nodes.join()} from now on`);
  },
});

export const VOLUME_COMMANDS: Commands = {
  ls: volumeLs,
  inspect: volumeInspect,
  rm: volumeRm,
  prune: volumePrune,
  export: volumeExport,
  import: volumeImport,
  move: volumeMove,
  promote: volumePromote,
  use: volumeUse,
  adopt: volumeAdopt,
  forget: volumeForget,
  backup: volumeBackup,
  snapshots: volumeSnapshots,
  restore: volumeRestore,
};
