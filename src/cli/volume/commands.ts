// Defines the `davit volume` commands `ls`, `inspect`, `rm`, `prune`, `forget`, `adopt` and `promote`. Also reports data
// that is still waiting for deletion.

import { buildCommand } from "@stricli/core";
import { listIfSupported } from "../../client/client.ts";
import type { VolumeDeletionView, VolumeSizeView, VolumeView } from "../../contract/volumes.ts";
import { newerOldCopyWarnings } from "../../core/facts/restore-warnings.ts";
import { DavitError } from "../../core/model/errors.ts";
import {
  ALWAYS_JSON_FLAG,
  type CliContext,
  type Commands,
  askConfirmation,
  askYesNo,
  JSON_FLAG,
  printInfo,
  printResult,
  printJson,
} from "../context.ts";
import { waitForOperation } from "../poll.ts";
import { variadicRefArgument, singleRefArgument, completeVolumeNames } from "../refs.ts";
import { renderTable } from "../render/table.ts";
import { formatBytes } from "../../core/model/format-bytes.ts";
import { formatAge } from "../render/units.ts";
import { renderBackup, volumeBackup, volumeRestore, volumeSnapshots } from "./backup.ts";
import { volumeExport, volumeImport, volumeMove, waitForTransfer } from "./data.ts";
import {
  isNodeReady,
  isSameSelection,
  nodesWithOwnWrites,
  type PruneInput,
  type PruneSelection,
  selectForPrune,
  sizeWarning,
} from "./prune-selection.ts";
import { cancelledDeletions, checkNoneCancelled } from "./cancelled-deletions.ts";
import { readPruneInput, resolveNames } from "./prune-input.ts";
import { volumeUse } from "./use.ts";
import { DEFAULT_TIMEOUT_MS, WAIT_FLAGS } from "../wait.ts";
import { warnIfLeavingHostFolders } from "./host-folders.ts";

/** davit volume ls */
const volumeLs = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "list the volumes, with the location and size of their data" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const volumes = await client("GET /v1/volumes");
    const sizes = volumes.length === 0 ? [] : await listIfSupported(client("GET /v1/volume-sizes"));
    if (json)
      return printJson(
        this,
        volumes.map((volume) => withSizes(volume, sizes)),
      );
    if (volumes.length === 0)
      printResult(this, "there are no volumes yet: davit creates them for the services of Compose files");
    else printResult(this, renderVolumes(volumes, sizes, this.nowMs()));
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
    for (const line of renderDeletions(await listIfSupported(client("GET /v1/volume-deletions"))))
      printInfo(this, line);
  },
});

/**
 * Renders the table of volumes. `copy` is the volume's standby copy on a second node; this file also calls it the
 * replica. `oldOn` lists the nodes with stale data (outdated copies). `replaced` marks a volume that holds the data
 * from before an import or restore. `isMissing` means that the data was deleted outside davit.
 */
function renderVolumes(volumes: readonly VolumeView[], sizes: readonly VolumeSizeView[], nowMs: number): string {
  const rows = volumes.map((volume) => {
    const { name, driver, services = [], backup, replaced, transfer } = volume;
    const copies = describeCopies(volume, nowMs);
    const locations = [...copies.map(({ label }) => label), ...(transfer ? [renderTransferTarget(transfer)] : [])];
    return [
      name,
      driver,
      locations.join(", ") || "-",
      copies.map(({ node }) => renderSize(sizes, name, node)).join(", ") || "-",
      services.join(", ") || (replaced === undefined ? "-" : `- (replaced ${formatAge(replaced.at, nowMs)} ago)`),
      backup === undefined ? "" : renderBackup(backup, nowMs),
    ];
  });
  return renderTable(["NAME", "DRIVER", "DATA ON", "SIZE", "SERVICES", "LAST BACKUP"], rows);
}

type CopyLabel = { readonly node: string; readonly label: string };

/**
 * Lists the current data, the second copy, and the old copies, newest first. While the volume is on hold, davit does
 * not know which data is current. No copy is called old then, and the one that was used last comes first. If a global
 * service also mounts the volume, `tiedTo` lists the nodes whose data the other services use.
 */
function describeCopies(volume: VolumeView, nowMs: number): readonly CopyLabel[] {
  const { removedNodes = [], copy, oldOn = [], lastUsed, isMissing, tiedTo, emptyOn, hold } = volume;
  // A global service is also placed on a node with an old copy, although its task does not start there.
  const nodes = volume.nodes.filter((node) => !oldOn.includes(node));
  const describe = (node: string, ...notes: readonly (string | undefined)[]): CopyLabel => ({
    node,
    label: withNotes(node, ...notes, emptyOn?.includes(node) === true ? "empty" : undefined),
  });
  const describeData = (node: string): CopyLabel => {
    const lastUse = renderLastUse(lastUsed, node, nowMs);
    if (!nodes.includes(node)) return describe(node, hold === undefined ? "old copy" : undefined, lastUse);
    return describe(node, isMissing === true ? "gone" : lastUse, tiedTo?.includes(node) === true ? "tied" : undefined);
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

function withNotes(label: string, ...notes: readonly (string | undefined)[]): string {
  const text = notes.filter((note) => note !== undefined).join(", ");
  return text === "" ? label : `${label} (${text})`;
}

function renderLastUse(lastUsed: VolumeView["lastUsed"], node: string, nowMs: number): string | undefined {
  const { at, isInUse } = lastUsed?.find((entry) => entry.node === node) ?? {};
  if (isInUse === true) return "in use";
  return at === undefined ? undefined : `used ${formatAge(at, nowMs)} ago`;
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
    ...(isMissing === true ? [`${name} is gone from ${nodes.join()}: davit status shows how to get it back`] : []),
    ...otherDataOn.map(
      (node) =>
        `${node} has other data in a Docker volume ${name}, which davit leaves alone. To use it instead: davit volume use ${name} --node ${node}`,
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
    return `copy${replica.isOfEarlierData === true ? " of earlier data" : ""}, ${formatAge(replica.at, nowMs)} old`;
  return replica?.message === undefined ? "first copy under way" : "first copy failing";
}

function renderSize(sizes: readonly VolumeSizeView[], volume: string, node: string): string {
  const size = sizes.find((entry) => entry.volume === volume && entry.node === node)?.bytes;
  return size === undefined ? "?" : formatBytes(size);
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
    positional: singleRefArgument("VOLUME", "name, ID or start of the ID", completeVolumeNames),
    flags: { json: ALWAYS_JSON_FLAG },
  },
  async func(_flags, ref) {
    const client = await this.client();
    const volume = await client("GET /v1/volumes/{ref}", { ref });
    printJson(this, withSizes(volume, await listIfSupported(client("GET /v1/volume-sizes", { volume: volume.id }))));
  },
});

type RmFlags = { readonly keepData: boolean; readonly detach: boolean; readonly timeout?: number };

/** davit volume rm VOLUME… */
const volumeRm = buildCommand<RmFlags, string[], CliContext>({
  docs: {
    brief: "remove volumes that no service uses, and delete their data",
    fullDescription:
      "Deletes the data on all nodes. If a node is down, its data is deleted when it is back. The data of an external volume stays, unless a stack has created that volume.",
  },
  parameters: {
    positional: variadicRefArgument("VOLUME", "names or IDs", completeVolumeNames),
    flags: {
      keepData: {
        kind: "boolean",
        brief: "remove the volume from davit, but keep its files on the nodes",
        default: false,
      },
      detach: WAIT_FLAGS.detach,
      timeout: WAIT_FLAGS.timeout,
    },
  },
  async func({ keepData, detach, timeout }, ...refs) {
    const client = await this.client();
    const removedNames = new Set<string>();
    const earlier = keepData || detach ? [] : await cancelledDeletions(this);
    for (const ref of refs) {
      const { id, name, external } = await client("GET /v1/volumes/{ref}", { ref });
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

type PruneFlags = Omit<RmFlags, "keepData"> & {
  readonly all: boolean;
  readonly force: boolean;
  readonly node?: string;
  readonly yes: boolean;
};

/** davit volume prune [VOLUME…] */
const volumePrune = buildCommand<PruneFlags, string[], CliContext>({
  docs: {
    brief: "delete old copies of data; with --all also volumes that no service uses",
    fullDescription:
      "Without a name, it deletes only the old copies that davit volume move has left. Other old data may have writes that the current data lacks, as after a promotion, an import or a restore. To delete that, name its volume. The command lists what it will delete, and asks.",
  },
  parameters: {
    positional: {
      ...variadicRefArgument("VOLUME", "delete the old data of these volumes only", completeVolumeNames),
      minimum: 0,
    },
    flags: {
      all: { kind: "boolean", brief: "also delete volumes that no service uses", default: false },
      force: {
        kind: "boolean",
        brief:
          "also delete old data that may be the last copy, as of volumes that were emptied, forgotten, have shrunk to half or cannot be measured",
        default: false,
      },
      node: {
        kind: "parsed",
        parse: String,
        optional: true,
        brief: "delete only the old copies on this node",
        placeholder: "NODE",
      },
      yes: { kind: "boolean", brief: "do not ask", default: false },
      detach: WAIT_FLAGS.detach,
      timeout: WAIT_FLAGS.timeout,
    },
    aliases: { a: "all", y: "yes" },
  },
  async func({ all, force, node, yes, detach, timeout }, ...refs) {
    if (all && node !== undefined)
      throw new DavitError("invalid_input", "--all deletes whole volumes, so it cannot be used with --node", {
        hint: "leave out one of them",
      });
    const client = await this.client();
    const options = { all, force, node, names: await resolveNames(this, refs) };
    const pruneInput = await readPruneInput(this);
    if (node !== undefined && !pruneInput.volumes.some(({ oldOn }) => oldOn?.includes(node) === true))
      throw new DavitError("not_found", `no volume has an old copy on '${node}'`, {
        hint: "davit volume ls shows the old copies and the names of their nodes",
      });
    const selection = selectForPrune(pruneInput, options);
    const { unused, withStaleData, notes } = selection;
    for (const note of notes) printInfo(this, note);
    if (unused.length + withStaleData.length === 0) return printResult(this, "there is nothing to delete");
    printPruneList(this, pruneInput, { unused, withStaleData });
    if (
      !yes &&
      !(await askConfirmation(this, "Delete this data?", "review the list, then run the command again with --yes"))
    )
      return printInfo(this, "nothing was changed");
    // While the question was open, a node may have failed, or a promotion may have left another outdated copy.
    if (!yes && !isSameSelection(selection, selectForPrune(await readPruneInput(this), options)))
      throw new DavitError("conflict", "nothing was deleted, because the volumes have changed since they were listed", {
        hint: "run the command again",
      });
    const earlier = detach ? [] : await cancelledDeletions(this);
    for (const { id, oldOn = [], keepsOtherCopies } of withStaleData)
      for (const query of keepsOtherCopies === true ? oldOn.map((name) => ({ node: name })) : [{}])
        await client("DELETE /v1/volumes/{ref}/old-copies", { ref: id, ...query });
    for (const { id } of unused) await client("DELETE /v1/volumes/{ref}", { ref: id, data: true });
    const names = new Set([...withStaleData, ...unused].map(({ name }) => name));
    if (detach) return;
    await waitForDeletions(this, ({ volume }) => names.has(volume), timeout);
    await checkNoneCancelled(this, names, earlier.at(-1)?.seq);
  },
});

const OWN_WRITES_WARNING = "\n  warning: it may have writes that exist nowhere else";

function printPruneList(
  context: CliContext,
  pruneInput: PruneInput,
  { unused, withStaleData }: Omit<PruneSelection, "notes">,
): void {
  const { sizes, nowMs } = pruneInput;
  for (const volume of withStaleData) {
    const { name, oldOn = [], lastUsed } = volume;
    for (const node of oldOn) {
      const note = isNodeReady(pruneInput, node) ? "" : " (the node is down)";
      const warning = nodesWithOwnWrites(pruneInput, volume).includes(node) ? OWN_WRITES_WARNING : "";
      const size = withNotes(renderSize(sizes, name, node), renderLastUse(lastUsed, node, nowMs));
      printResult(
        context,
        `old copy of ${name} on ${node}: ${size}${note}${warning}${sizeWarning(pruneInput, name, name, node)}`,
      );
    }
  }
  for (const { name, nodes, removedNodes = [], copy, oldOn = [], replaced } of unused) {
    const locations = [...nodes, ...removedNodes, ...(copy?.at === undefined ? [] : [copy.node]), ...oldOn].map(
      (node) => `${renderSize(sizes, name, node)} on ${node}`,
    );
    const size = withNotes(
      locations.join(", ") || "no data",
      replaced && `replaced ${formatAge(replaced.at, nowMs)} ago`,
    );
    const warning =
      replaced === undefined ? "" : OWN_WRITES_WARNING + sizeWarning(pruneInput, replaced.volume, name, nodes[0]);
    printResult(context, `volume ${name}: ${size}${warning}`);
  }
}

/**
 * davit volume forget VOLUME: abandons the volume's data on its current node, so that its services can start on another
 * node.
 */
const volumeForget = buildCommand<{ readonly node?: string }, [string], CliContext>({
  docs: {
    brief: "start the services of a volume without its data",
    fullDescription:
      "Use it if the node with the data does not come back. The services of the volume start on another node, with an EMPTY volume. The old data and the second copy stay on their hosts: davit volume use brings them back.",
  },
  parameters: {
    positional: singleRefArgument("VOLUME", "name, ID or start of the ID", completeVolumeNames),
    flags: {
      node: {
        kind: "parsed",
        parse: String,
        optional: true,
        brief: "start the services on this node; if it has data under this name, they get it, as with volume adopt",
        placeholder: "NODE",
      },
    },
  },
  func: abandonData,
});

/** davit volume adopt VOLUME --node NODE. Releases up to 0.2.0 offer this command only as `volume forget --node`. */
const volumeAdopt = buildCommand<{ readonly node: string }, [string], CliContext>({
  docs: {
    brief: "start the services of a volume with data that you have put on a node",
    fullDescription:
      "The services of the volume start on that node, with the Docker volume that has the volume's name there. Use it for data from before davit, or for a volume that you have filled yourself. davit does not check that data. Nothing is deleted: davit volume use brings back the data that was in use on another node.",
  },
  parameters: {
    positional: singleRefArgument("VOLUME", "name, ID or start of the ID", completeVolumeNames),
    flags: { node: { kind: "parsed", parse: String, brief: "the node that has the data", placeholder: "NODE" } },
  },
  func: abandonData,
});

/** Gives up the data that a volume has now. Its services get the data on `node`, or else an empty volume. */
async function abandonData(this: CliContext, { node }: { readonly node?: string }, ref: string): Promise<void> {
  const client = await this.client();
  const before = await client("GET /v1/volumes/{ref}", { ref });
  const deletions = await listIfSupported(client("GET /v1/volume-deletions"));
  const volume = await client("POST /v1/volumes/{ref}/forget", { ref, body: node === undefined ? {} : { node } });
  const { name } = volume;
  // A transfer from before the command is about to end, and has nothing to do with the empty volume.
  const isNewTransfer = volume.transfer?.to !== before.transfer?.to || volume.transfer?.from !== before.transfer?.from;
  const replacedCopyNode = node === undefined && isNewTransfer ? volume.transfer?.to : undefined;
  if (before.copy?.at !== undefined && before.copy.node !== (node ?? replacedCopyNode))
    printInfo(
      this,
      `${name} has a second copy on ${before.copy.node}, ${formatAge(before.copy.at, this.nowMs())} old, which davit keeps. To use it instead: davit volume use ${name} --node ${before.copy.node}`,
    );
  if (replacedCopyNode !== undefined) {
    printInfo(
      this,
      `every suitable node has a copy of ${name}, so an empty volume takes the place of the copy on ${replacedCopyNode}. davit keeps that copy, and davit volume use brings it back`,
    );
    return void (await waitForTransfer(this, volume, { detach: false }));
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
  if (node !== undefined && before.backup?.lastAt !== undefined)
    printInfo(
      this,
      `davit cannot tell whether the data now in use is that of the earlier backups, so backups of ${name} pause. If the data is right, run davit volume backup ${name} --force`,
    );
  if (node !== undefined)
    for (const target of volume.tiedTo ?? volume.nodes) warnIfNoKnownData(this, before, deletions, target);
  printResult(
    this,
    node === undefined
      ? `the services of ${name} start with an empty volume, once a node can run them; the old data stays on its node`
      : `${name} is used on ${node} from now on`,
  );
}

/**
 * Warns if davit has no record of the volume's data on the target node. This is not an error, because a user may have
 * copied the data there.
 */
function warnIfNoKnownData(
  context: CliContext,
  { name, nodes, oldOn = [], copy }: VolumeView,
  deletions: readonly VolumeDeletionView[],
  target: string,
): void {
  const pendingDeletionNodes = deletions.find(({ volume }) => volume === name)?.nodes.map(({ node }) => node) ?? [];
  if ([...nodes, ...oldOn, ...pendingDeletionNodes, copy?.node].includes(target)) return;
  const [previous] = nodes;
  const undoHint = previous === undefined ? "" : `\n  to go back: davit volume use ${name} --node ${previous}`;
  printInfo(
    context,
    `warning: davit knows of no data of ${name} on ${target}: unless you have put some there, the volume is EMPTY${undoHint}`,
  );
}

/**
 * Returns one line for each node that still has data waiting for deletion. `isKept` means that the volume still exists
 * and only its stale data is deleted. `isPartial` marks incomplete data, such as the leftovers of a move.
 */
function renderDeletions(deletions: readonly VolumeDeletionView[]): readonly string[] {
  return deletions.flatMap(({ volume, isKept, isPartial, nodes }) =>
    nodes.map(({ node, message, failure }) => {
      if (isPartial === true) return `partial data (Docker volume ${volume}) may still be on ${node}: ${message}`;
      const description =
        isKept === true ? `an old copy of volume ${volume} is still` : `removed volume ${volume} still has data`;
      const retryNote = message === failure ? "; davit tries again by itself" : "";
      return `${description} on ${node}: ${message === "" ? "it is being deleted" : message}${retryNote}`;
    }),
  );
}

/**
 * Waits until the matching data is deleted, except on nodes that cannot delete it now. Then prints the deletions that
 * remain. A node's `message` says why it cannot delete the data, and is empty while the deletion is in progress.
 */
export async function waitForDeletions(
  context: CliContext,
  matches: (deletion: VolumeDeletionView) => boolean,
  timeoutMs: number = DEFAULT_TIMEOUT_MS,
): Promise<void> {
  const client = await context.client();
  const remainingDeletions = await waitForOperation<readonly VolumeDeletionView[]>(context, {
    read: async () => (await listIfSupported(client("GET /v1/volume-deletions"))).filter(matches),
    isDone: (deletions) => deletions.every(({ nodes }) => nodes.every(({ message }) => message !== "")),
    timeoutMs,
    operation: "the deletion",
    progressCommand: "davit volume ls",
  });
  for (const line of renderDeletions(remainingDeletions ?? [])) printInfo(context, line);
}

/** Volumes that are copied together have second copies of the same moment, and are promoted together. */
async function volumesCopiedWith(context: CliContext, id: string): Promise<readonly VolumeView[]> {
  const client = await context.client();
  const keyOf = ({ nodes, copy }: VolumeView): string => JSON.stringify([nodes, copy?.node, copy?.at]);
  const volumes = await client("GET /v1/volumes");
  const key = volumes.filter((volume) => volume.id === id).map(keyOf)[0];
  return volumes.filter((other) => other.id !== id && keyOf(other) === key);
}

async function warnOfVolumesCopiedTogether(context: CliContext, { id }: VolumeView): Promise<void> {
  const others = (await volumesCopiedWith(context, id)).filter(({ isMissing }) => isMissing !== true);
  for (const { name, nodes } of others)
    printInfo(
      context,
      `warning: ${name} goes back to its second copy too, and its newer data stays as an old copy. To bring that back while its node answers: davit volume export ${name} --node ${nodes[0] ?? "NODE"} > old.tar, then davit volume import ${name} < old.tar`,
    );
}

/** davit volume promote VOLUME: starts the volume's services from its replica, the second copy on another node. */
const volumePromote = buildCommand<{ readonly yes: boolean }, [string], CliContext>({
  docs: {
    brief: "start the services of a volume from its second copy, because its node is lost",
    fullDescription:
      "For volumes with x-davit.copies: 2. Shows the age of the copy, and on a terminal asks for confirmation. Data written later stays on the lost node as an old copy, which is not used again unless you name that node in davit volume use. The command also works if the data was deleted from its node.",
  },
  parameters: {
    positional: singleRefArgument("VOLUME", "name, ID or start of the ID", completeVolumeNames),
    flags: { yes: { kind: "boolean", brief: "do not ask", default: false } },
    aliases: { y: "yes" },
  },
  async func({ yes }, ref) {
    const client = await this.client();
    const before = await client("GET /v1/volumes/{ref}", { ref });
    const { id, name, copy: replica, nodes, removedNodes = [], isMissing, backup, transfer, emptyOn } = before;
    // On hold, `nodes` need not have the newest data, and the coordinator refuses the promotion.
    if (replica?.at !== undefined && before.hold === undefined) {
      const age = formatAge(replica.at, this.nowMs());
      const source = [...nodes, ...removedNodes].join() || "the node that had the data";
      printInfo(
        this,
        `the copy of ${name} on ${replica.node} is ${age} old: what was written later is ${isMissing === true ? "lost" : `only on ${source}`}`,
      );
      await warnOfVolumesCopiedTogether(this, before);
      await warnIfLeavingHostFolders(this, before, replica.node);
      if (replica.isOfEarlierData === true)
        printInfo(this, "warning: that copy is from before the last import or restore, so it has none of that data");
      if (emptyOn?.includes(replica.node) === true)
        printInfo(this, `warning: that copy is EMPTY, because ${name} had no files when it was made`);
      for (const warning of newerOldCopyWarnings(before, replica.at, "the second copy"))
        printInfo(this, `warning: ${warning}`);
      if (backup?.lastAt !== undefined && backup.lastAt > replica.at) {
        const isReady = (await client("GET /v1/nodes")).some(
          (node) => node.name === replica.node && node.presence === "ready",
        );
        printInfo(
          this,
          `warning: the last backup is ${formatAge(backup.lastAt, this.nowMs())} old, so it may have some of those writes. To use it instead: davit volume restore ${name} --node ${isReady ? replica.node : "NODE"}`,
        );
      }
      if (transfer?.from !== undefined && isMissing !== true)
        printInfo(
          this,
          `warning: the unfinished move may have brought some of those writes to ${transfer.to}. davit keeps them there as ${name}.replaced-ID-unfinished, which may be incomplete`,
        );
      if (!yes && !this.canPrompt) printInfo(this, "there is no terminal, so davit promotes the copy without asking");
      else if (!yes && !(await askYesNo(this, "Use the copy?"))) return printInfo(this, "nothing was changed");
    }
    const copiedTogether = await volumesCopiedWith(this, id);
    const promoted = await client("POST /v1/volumes/{ref}/promote", { ref: id });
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
