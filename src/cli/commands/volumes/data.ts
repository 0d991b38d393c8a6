// Defines `davit volume export`, `import` and `move`, which transfer volume data out of the cluster, into it, and
// between its nodes.

import { buildCommand } from "@stricli/core";
import type { EventView } from "#contract/cluster/system.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { describeOutsidePaths } from "#core/facts/volumes/outside-paths.ts";
import { validateTarStream } from "#core/volumes/tar-validation.ts";
import { Consent, YES_FLAG, type YesFlag } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { completeNodeNames, optionalRefArgument, VOLUME_REF } from "../../base/refs.ts";
import { warnIfTargetHasBackups } from "../../operations/volumes/node-change-warnings.ts";
import { type TransferWaitFlags, waitForTransfer } from "../../operations/volumes/wait-for-transfer.ts";
import { TRANSFER_TIMEOUT_FLAG, WAIT_FLAGS } from "../../operations/wait/wait.ts";

const SOURCE_NODE_FLAG = stringFlag("NODE", "node to read the data from; needed if several nodes have data");
const TARGET_NODE_FLAG = stringFlag(
  "NODE",
  "node to write the data to; needed unless exactly one node has data of this volume",
);

export const DELETE_PREVIOUS_FLAG = booleanFlag(
  "if the node has no space for both the new and the current data, delete the current data permanently; scale the volume's services to 0 first",
);

type NodeFlags = { readonly node?: string };

/** davit volume export VOLUME > FILE */
export const volumeExport = buildCommand<NodeFlags, [string], CliContext>({
  docs: {
    brief: "write the data of a volume to standard output, as a tar archive",
    fullDescription:
      "Example: davit volume export shop_data > data.tar. The archive is crash-consistent, or the command warns. For that, the services that write to the volume pause briefly.",
  },
  parameters: {
    positional: VOLUME_REF,
    flags: { node: SOURCE_NODE_FLAG },
  },
  async func(flags, ref) {
    const { writeStdoutBytes } = this;
    if (writeStdoutBytes === undefined)
      throw new DavitError("invalid_input", `cannot export ${ref}: standard output is a terminal`, {
        hint: `write to a file: \`davit volume export ${ref} > data.tar\``,
      });
    const client = await this.client();
    const earlier = await lastExportEvent(this, ref, "volume.exported_live");
    const startedMs = this.nowMs();
    try {
      for await (const chunk of client.exportVolume(ref, flags)) await writeStdoutBytes(chunk);
    } catch (error) {
      throw (await findExportFailure(this, ref, startedMs).catch(() => undefined)) ?? error;
    }
    const live = await lastExportEvent(this, ref, "volume.exported_live");
    if (live !== undefined && live.seq !== earlier?.seq)
      printInfo(this, `warning: ${live.message}. If it has a database, stop the volume's services and export again`);
    const { outsidePaths } = await client("GET /v1/volumes/{ref}", { ref });
    if (outsidePaths !== undefined)
      printInfo(this, `warning: ${describeOutsidePaths(outsidePaths)}, so the archive lacks them`);
  },
});

/**
 * Reads from the event log why an export failed. The coordinator cannot send an error once its response has started. It
 * can only abort the response and record the reason in an event.
 */
async function findExportFailure(context: CliContext, ref: string, sinceMs: number): Promise<DavitError | undefined> {
  const event = await lastExportEvent(context, ref, "volume.export_failed");
  if (event === undefined || Date.parse(event.at) < sinceMs) return undefined;
  return new DavitError("unavailable", event.message, {
    hint: "do not use the archive: it is incomplete. Remove the cause, then export again",
  });
}

async function lastExportEvent(context: CliContext, ref: string, type: string): Promise<EventView | undefined> {
  const client = await context.client();
  const { id } = await client("GET /v1/volumes/{ref}", { ref });
  return (await Array.fromAsync(client.events({ past: true, type }))).findLast(({ subject }) => subject.id === id);
}
const TRANSFER_WAIT_FLAGS = {
  detach: WAIT_FLAGS.detach,
  timeout: {
    ...TRANSFER_TIMEOUT_FLAG,
    brief: "how long to wait for the data (default: no limit), and then for the services (default: 5m)",
  },
} as const;

/** davit volume import VOLUME < FILE */
export const volumeImport = buildCommand<
  NodeFlags & TransferWaitFlags & { readonly allowEmpty: boolean; readonly deletePrevious: boolean },
  [string],
  CliContext
>({
  docs: {
    brief: "replace the data of a volume with a tar archive from standard input",
    fullDescription:
      "Example: davit volume import shop_data < data.tar. The archive can be compressed with gzip. When it has arrived completely, the services of the volume stop, and start again with the new data. What the volume had before stays as old data, in a volume of its own, until davit volume prune. If the transfer is interrupted, or the archive has no files, nothing changes.",
  },
  parameters: {
    positional: VOLUME_REF,
    flags: {
      node: TARGET_NODE_FLAG,
      allowEmpty: booleanFlag("accept an archive without files, which empties the volume"),
      deletePrevious: DELETE_PREVIOUS_FLAG,
      ...TRANSFER_WAIT_FLAGS,
    },
  },
  async func({ node, allowEmpty, deletePrevious, ...waitFlags }, ref) {
    const { readStdinBytes } = this;
    if (readStdinBytes === undefined)
      throw new DavitError("invalid_input", `cannot import ${ref}: standard input is a terminal`, {
        hint: `read from a file: \`davit volume import ${ref} < data.tar\``,
      });
    const client = await this.client();
    const { decompressed } = await import("#images/streams.ts");
    const query = {
      allowEmpty,
      ...(deletePrevious ? { deletePrevious, size: await checkArchiveFile(this, ref) } : {}),
      ...(node === undefined ? {} : { node }),
    };
    const volume = await client.importVolume(ref, query, decompressed(readStdinBytes()));
    printImportSummary(this, volume);
    await waitForTransfer(this, volume, waitFlags);
  },
});

/**
 * Reads the whole archive before the upload, so that no data is deleted for a damaged or oversized archive. Returns
 * the disk space that the archive's files need.
 */
async function checkArchiveFile(context: CliContext, ref: string): Promise<number> {
  const file = context.openStdinFile();
  if (file === undefined)
    throw new DavitError("invalid_input", `cannot import ${ref}: --delete-previous does not accept a pipe`, {
      hint: `davit checks the whole archive before it deletes data. Save it as a file, then run \`davit volume import ${ref} --delete-previous < FILE\``,
    });
  const { decompressed } = await import("#images/streams.ts");
  let neededBytes = 0;
  const chunks = validateTarStream(
    `cannot import ${ref}`,
    decompressed(file),
    (_contents, diskBytes) => (neededBytes = diskBytes),
    { checksPaths: true },
  );
  try {
    while ((await chunks.next()).done !== true);
  } catch (cause) {
    if (cause instanceof DavitError) throw cause;
    throw new DavitError("invalid_input", `cannot read the archive: ${reasonOf(cause)}`, { cause });
  }
  return neededBytes;
}

function printImportSummary(context: CliContext, { name, imported }: VolumeView): void {
  if (imported === undefined) return;
  const { files, replacedFiles, leadingFolder, isPreviousDataDeleted } = imported;
  const formatFileCount = (count: number): string => `${count} ${count === 1 ? "file" : "files"}`;
  printInfo(
    context,
    `${name}: replacing ${formatFileCount(replacedFiles)} with ${formatFileCount(files)} from the archive`,
  );
  if (isPreviousDataDeleted === true) printInfo(context, `${name}: its data from before was deleted to make space`);
  if (leadingFolder === undefined) return;
  printInfo(
    context,
    `warning: all files of the archive are in the folder ${leadingFolder}, so they will be in ${leadingFolder}/ inside the volume\n  to put them at the top of the volume, import the output of: \`tar -c -C FOLDER .\``,
  );
}

/** davit volume move VOLUME [NODE] */
export const volumeMove = buildCommand<
  TransferWaitFlags & YesFlag & { readonly deletePrevious: boolean },
  [string, string?],
  CliContext
>({
  docs: {
    brief: "move a volume and its services to another node",
    fullDescription:
      "Most of the data is copied while the services run. Then they stop, the rest is copied and compared, and they start on the new node. All volumes of the same service are moved together. An interrupted move continues automatically. To cancel a move, move the volume to the node that has the data now. The old data that the move leaves stays until davit volume prune.",
  },
  parameters: {
    positional: {
      kind: "tuple",
      parameters: [
        ...VOLUME_REF.parameters,
        ...optionalRefArgument("NODE", "the new node; default: chosen by the scheduler", completeNodeNames).parameters,
      ],
    },
    flags: {
      deletePrevious: {
        ...DELETE_PREVIOUS_FLAG,
        brief: "if NODE has no space for both the volume and its old data there, delete that old data for good",
      },
      yes: YES_FLAG,
      ...TRANSFER_WAIT_FLAGS,
    },
    aliases: { y: "yes" },
  },
  async func({ deletePrevious, yes, ...waitFlags }, ref, node) {
    const client = await this.client();
    const body = { ...(node === undefined ? {} : { node }), ...(deletePrevious ? { deletePrevious } : {}) };
    const volumesBefore = node === undefined ? [] : await client("GET /v1/volumes");
    const volume = await new Consent(this, { yes }).send((options) =>
      client("POST /v1/volumes/{ref}/move", { ref, body }, options),
    );
    if (volume.transfer === undefined) return printResult(this, `${volume.name} is on ${volume.nodes.join(", ")}`);
    warnIfTargetHasBackups(this, volume, volume.transfer.to);
    await printOldCopies(this, volumesBefore, volume.transfer.to);
    await waitForTransfer(this, volume, waitFlags);
  },
});

/**
 * Prints whether davit keeps or deletes the old copies (stale volume data) on the target node of a move.
 * `volumesBefore` is the list from before the move started. `oldOn` lists the nodes that have an old copy.
 */
async function printOldCopies(
  context: CliContext,
  volumesBefore: readonly VolumeView[],
  targetNode: string,
): Promise<void> {
  const ids = volumesBefore
    .filter(({ oldOn, transfer }) => oldOn?.includes(targetNode) && transfer === undefined)
    .map(({ id }) => id);
  if (ids.length === 0) return;
  const client = await context.client();
  for (const { id, name, oldOn, transfer } of await client("GET /v1/volumes")) {
    if (!ids.includes(id) || transfer?.to !== targetNode) continue;
    const outcome =
      oldOn?.includes(targetNode) === true
        ? `davit keeps it as a volume ${name}.replaced-ID until \`davit volume prune\``
        : "davit deletes it to make space";
    printInfo(
      context,
      `${targetNode} has old data of ${name}, which may have writes that no other node has: ${outcome}`,
    );
  }
}
