// Handles the API endpoints that export, import and move the data of a volume. Data travels as a tar archive of any
// size and is streamed to keep memory use low.

import type * as contract from "#contract/volumes/volumes.ts";
import { DavitError, isNoSpaceError, kindOf, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { recordEmptiedVolume } from "#core/commands/backups/backup-results.ts";
import { checkRecordVersion, type IfMatch } from "#core/commands/base/change-set.ts";
import { type Command, eventOf, outcomeOf, withDangers } from "#core/commands/base/command.ts";
import { ifUnchanged } from "#core/commands/base/if-match.ts";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import { oldCopiesOnTarget, oldCopyError, withOldCopyDeleted } from "#core/commands/volumes/move-space.ts";
import { moveDangers } from "#core/commands/volumes/switch-dangers.ts";
import {
  resolveDataSource,
  type ImportInput,
  resolveImportTarget,
  importVolume,
  moveVolume,
  startedTransfers,
} from "#core/commands/volumes/volume-transfers.ts";
import { nodeName } from "#core/facts/nodes/nodes.ts";
import { checkDeletesOnlyCurrentData, checkNoOtherData } from "#core/facts/volumes/volume-replicas.ts";
import { checkNotPaused, checkNoRestore, NO_SPACE_REASON } from "#core/facts/volumes/volume-transfers.ts";
import type { Volume } from "#core/model/records.ts";
import type { VolumeTransfer } from "#core/model/volumes/volume-transfer.ts";
import { copyState, type State, type World } from "#core/model/world.ts";
import type { DeletePreviousOptions } from "#core/protocol/volume-transfer-calls.ts";
import { type ArchiveContents, validateTarStream } from "#core/volumes/tar-validation.ts";
import type { Backend } from "../../backend/backend.ts";
import { ARCHIVE_HEADERS, archiveResponse } from "../../server/archive-response.ts";
import { type Handlers, mutate, writeAuditEntry, requireStackAccess } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { volumeView } from "../../views/volumes/volume-views.ts";
import { prepareDeletionCheck, withCheck } from "./deletion-guard.ts";
import { checkImagesForMove } from "./move-images.ts";

type VolumeLocation = Pick<ImportInput, "ref" | "node">;

type DataHandlers = Pick<
  Handlers<typeof contract>,
  "GET /v1/volumes/{ref}/data" | "PUT /v1/volumes/{ref}/data" | "POST /v1/volumes/{ref}/move"
>;

export function volumeDataHandlers(deps: ApiDependencies): DataHandlers {
  const { backend } = deps;
  return {
    "GET /v1/volumes/{ref}/data": ({ params, query, actor, c }) =>
      exportVolume(deps, actor, { ref: params.ref, ...query }, c.req.method === "HEAD"),
    "PUT /v1/volumes/{ref}/data": async ({ params, query, actor, ifMatch, c }) => {
      const { allowEmpty = false, deletePrevious: mayDelete = false, size, ...location } = query;
      if (mayDelete !== (size !== undefined))
        throw new DavitError("invalid_input", "deletePrevious and size must be given together", {
          hint: "set size to the bytes that the unpacked files need, so that no data is deleted for an archive that cannot fit",
        });
      const deletePrevious = size === undefined ? undefined : { neededBytes: size };
      const { volume, imported } = await receiveVolume(
        deps,
        { actor, ifMatch, allowEmpty, deletePrevious, archive: c.req.raw.body },
        { ref: params.ref, ...location },
      );
      return { ...volumeView(backend.world().state, volume), imported };
    },
    "POST /v1/volumes/{ref}/move": async ({ params, query, body, actor, ifMatch }) => {
      const { id, name, stack } = findByNameOrId("volume", backend.world().state.volume.values(), params.ref);
      requireStackAccess(deps, actor, "volume.move", stack);
      const command = await prepareMoveCommand({ deps, actor }, name, body, (unsuitableNodes) => {
        const move = moveVolume({ ref: id, node: body.node, unsuitableNodes, worldOf: createWorldBuilder(backend) });
        const checked = withDangers(move, (state, { changes }) =>
          startedTransfers(changes).flatMap((transfer) => moveDangers(state, transfer)),
        );
        return ifUnchanged(`volume ${name}`, ifMatch, (state) => state.volume.get(id), checked);
      });
      if (query.dryRun === true) {
        const state = copyState(backend.world().state);
        for (const transfer of backend.dryRun(withTransfersAsResult(command))) {
          await checkImagesForMove(backend, name, transfer);
          state.volumeTransfer.set(transfer.id, transfer);
        }
        return volumeView(state, backend.dryRun(command));
      }
      const { result } = await mutate(deps, actor, "volume.move", command);
      return volumeView(backend.world().state, result);
    },
  };
}

/**
 * Asks the nodes whether the move can succeed, then returns the move command. If the user named no target node and the
 * chosen node lacks disk space, another node is tried. `unsuitableNodes` maps each rejected node to the reason.
 */
async function prepareMoveCommand(
  { deps, actor }: { readonly deps: ApiDependencies; readonly actor: Actor },
  volume: string,
  { node, deletePrevious = false }: { readonly node?: string; readonly deletePrevious?: boolean },
  createMoveCommand: (unsuitableNodes: ReadonlyMap<NodeId, string>) => Command<Volume>,
): Promise<Command<Volume>> {
  if (deletePrevious && node === undefined)
    throw new DavitError("invalid_input", "--delete-previous needs the name of the node that has the old data", {
      hint: "name it: `davit volume move VOLUME NODE --delete-previous`",
    });
  const { backend } = deps;
  const fullNodes = new Map<NodeId, string>();
  for (;;) {
    const command = createMoveCommand(fullNodes);
    const [transfer] = backend.dryRun(withTransfersAsResult(command));
    if (transfer === undefined) return command;
    try {
      await backend.checkVolumeMove(transfer);
      return command;
    } catch (error) {
      const oldCopies = oldCopiesOnTarget(backend.world().state, transfer);
      if (oldCopies.length > 0 && error instanceof DavitError && error.kind === "no_space_for_both") {
        if (!deletePrevious) throw oldCopyError(error, oldCopies, volume);
        const deletion = { kind: "old_copies", volume, node: nodeName(backend.world().state, transfer.to) } as const;
        const check = await prepareDeletionCheck(deps, actor, deletion, "maybe_last");
        return withCheck(withOldCopyDeleted(command, error), check);
      }
      if (node !== undefined || !isNoSpaceError(error)) throw error;
      fullNodes.set(transfer.to, NO_SPACE_REASON);
    }
  }
}

/** Wraps a command so that its result is the list of volume transfers that it starts. */
function withTransfersAsResult(command: Command<unknown>): Command<readonly VolumeTransfer[]> {
  return (state, context) => {
    const outcome = command(state, context);
    return { ...outcome, result: startedTransfers(outcome.changes) };
  };
}

/**
 * Returns a function that combines the nodes' current connection states and metrics with the stored records that a
 * command sees.
 */
function createWorldBuilder(backend: Backend): (state: State) => World {
  return (state) => ({ ...backend.world(), state });
}

async function exportVolume(
  deps: ApiDependencies,
  actor: Actor,
  location: VolumeLocation,
  isHeadRequest: boolean,
): Promise<Response> {
  const { backend, nodeStreamLimits } = deps;
  const { volume, node } = resolveDataSource(backend.world().state, {
    ...location,
    worldOf: createWorldBuilder(backend),
  });
  requireStackAccess(deps, actor, "volume.export", volume.stack);
  if (isHeadRequest) return new Response(null, { headers: ARCHIVE_HEADERS });
  await writeAuditEntry(deps, actor, "volume.export", volume.name, `from ${node.name}`);
  return await archiveResponse(
    deps,
    actor,
    readVolume(backend, node.id, volume),
    nodeStreamLimits.acquire(actor, node),
  );
}

/**
 * Reads a volume. A failure or a warning is recorded as a cluster event, because a response that has already started
 * cannot carry one.
 */
async function* readVolume(backend: Backend, nodeId: NodeId, volume: Volume): AsyncGenerator<Uint8Array, void> {
  const record = (type: string, message: string): Promise<unknown> =>
    backend.mutate(() => outcomeOf(undefined, [], [eventOf(type, volume, message)])).catch(() => undefined);
  try {
    const liveReason = yield* backend.readVolume(nodeId, volume);
    if (liveReason !== undefined)
      await record("volume.exported_live", `the archive of ${volume.name} may not be crash-consistent: ${liveReason}`);
  } catch (error) {
    // A confined token is refused before anything is read.
    if (error instanceof DavitError && error.code === "forbidden") throw error;
    await record("volume.export_failed", `cannot export ${volume.name}: ${reasonOf(error)}`);
    throw error;
  }
}

type Upload = {
  readonly actor: Actor;
  readonly ifMatch: IfMatch | undefined;
  readonly allowEmpty: boolean;
  readonly deletePrevious: DeletePreviousOptions | undefined;
  readonly archive: ReadableStream<Uint8Array> | null;
};

type ImportResult = ArchiveContents & {
  readonly replacedFiles: number;
  readonly isPreviousDataDeleted?: true;
};

/**
 * Uploads an archive to the volume's node and starts the import. Resolves once the upload is complete; the volume's
 * content is replaced later, in the background.
 */
async function receiveVolume(
  deps: ApiDependencies,
  upload: Upload,
  location: VolumeLocation,
): Promise<{ readonly volume: Volume; readonly imported: ImportResult }> {
  const { actor, ifMatch } = upload;
  const { backend, nodeStreamLimits, streams } = deps;
  const requestedVolume = findByNameOrId("volume", backend.world().state.volume.values(), location.ref);
  requireStackAccess(deps, actor, "volume.import", requestedVolume.stack);
  checkRecordVersion(`volume ${requestedVolume.name}`, requestedVolume, ifMatch);
  const input: ImportInput = { ...location, ref: requestedVolume.id, worldOf: createWorldBuilder(backend) };
  const { volume, node } = resolveImportTarget(backend.world().state, input);
  checkNoRestore(backend.world().state, volume, `cannot import ${volume.name}`, node.id);
  checkNotPaused(backend.world().state, { volume, node }, `cannot import ${volume.name}`);
  checkNoOtherData(backend.world().state, { volume, node }, `cannot import ${volume.name}`);
  if (upload.deletePrevious !== undefined)
    checkDeletesOnlyCurrentData(backend.world().state, { volume, node }, `cannot import ${volume.name}`);
  // The upload may delete the present data, so whatever would refuse the commit must do so first.
  backend.dryRun(importVolume({ ...input, node: node.id }));
  const release = nodeStreamLimits.acquire(actor, node);
  const imported = await unpack(deps, node.id, volume, upload).finally(release);
  try {
    // An upload can take long, and the token may have expired or been revoked meanwhile.
    const authError = streams.tokenErrorOf(actor);
    if (authError !== undefined) throw authError;
    const command = ifUnchanged(
      `volume ${volume.name}`,
      ifMatch,
      (state) => state.volume.get(volume.id),
      // The archive is on this node, even if the volume has changed to another one during the upload.
      importVolume({ ...input, node: node.id }),
    );
    return { volume: (await mutate(deps, actor, "volume.import", command)).result, imported };
  } catch (error) {
    await backend.discardStagedImport(node.id, volume);
    throw error;
  }
}

async function unpack(
  { backend, streams }: ApiDependencies,
  nodeId: NodeId,
  volume: Volume,
  { actor, archive, allowEmpty, deletePrevious }: Upload,
): Promise<ImportResult> {
  const errorPrefix = `cannot import ${volume.name}`;
  let contents: ArchiveContents = { files: 0 };
  const chunks = streams.whileAuthorized(actor, readChunks(errorPrefix, archive));
  const validatedArchive = validateTarStream(errorPrefix, chunks, (archiveContents) => {
    contents = archiveContents;
    if (archiveContents.files > 0 || allowEmpty) return;
    throw new DavitError("invalid_input", `${errorPrefix}: the archive has no files, so nothing was changed`, {
      hint: "check the path or volume name in the command that writes the archive. To empty the volume, add --allow-empty (API: allowEmpty=1)",
    });
  });
  const { replacedFiles, isPreviousDataDeleted } = await backend
    .receiveVolume(nodeId, volume, validatedArchive, deletePrevious)
    .catch(async (error: unknown) => {
      if (kindOf(error) === "previous_data_deleted") await backend.mutate(recordEmptiedVolume(volume));
      if (!(error instanceof DavitError) || error.message.startsWith(errorPrefix)) throw error;
      throw new DavitError(error.code, `${errorPrefix}: ${error.message}`, error);
    });
  return { ...contents, replacedFiles, ...(isPreviousDataDeleted ? { isPreviousDataDeleted } : {}) };
}

async function* readChunks(
  errorPrefix: string,
  archive: ReadableStream<Uint8Array> | null,
): AsyncGenerator<Uint8Array> {
  try {
    if (archive !== null) yield* archive;
  } catch (cause) {
    throw new DavitError(
      "invalid_input",
      `${errorPrefix}: the connection ended before the archive did: ${reasonOf(cause)}`,
      {
        hint: "run the command again: nothing was changed",
        cause,
      },
    );
  }
}
