// Handles the API endpoints that export, import and move the data of a volume. Data travels as a tar archive of any
// size and is streamed to keep memory use low.

import type { Command } from "../core/commands/command.ts";
import { ifUnchanged } from "../core/commands/if-match.ts";
import { checkIndex, Draft, type IfMatch } from "../core/commands/draft.ts";
import { resolveRef } from "../core/commands/resolve.ts";
import {
  dataPlace,
  type ImportInput,
  importPlace,
  importVolume,
  moveVolume,
} from "../core/commands/volume-transfers.ts";
import { DavitError, reasonOf } from "../core/model/errors.ts";
import type { NodeId } from "../core/model/ids.ts";
import type { Volume } from "../core/model/records.ts";
import type { VolumeTransfer } from "../core/model/volume-transfer.ts";
import type { State, World } from "../core/model/world.ts";
import { type ArchiveContents, wholeArchive } from "../core/protocol/whole-archive.ts";
import type * as contract from "../contract/volumes.ts";
import type { Backend } from "./backend.ts";
import { type Handlers, mutate, note, requireStack } from "./bind.ts";
import type { Actor } from "./context.ts";
import type { Parts } from "./parts.ts";
import { volumeView } from "./volume-views.ts";

type Place = Pick<ImportInput, "ref" | "node">;

type DataHandlers = Pick<
  Handlers<typeof contract>,
  "GET /v1/volumes/{ref}/data" | "PUT /v1/volumes/{ref}/data" | "POST /v1/volumes/{ref}/move"
>;

export function volumeDataHandlers(parts: Parts): DataHandlers {
  const { backend } = parts;
  return {
    "GET /v1/volumes/{ref}/data": ({ params, query, actor, c }) =>
      exportVolume(parts, actor, { ref: params.ref, ...query }, c.req.method === "HEAD"),
    "PUT /v1/volumes/{ref}/data": async ({ params, query, actor, ifMatch, c }) => {
      const { allowEmpty = false, ...place } = query;
      const { volume, imported } = await receiveVolume(
        parts,
        { actor, ifMatch, allowEmpty, archive: c.req.raw.body },
        { ref: params.ref, ...place },
      );
      return { ...volumeView(backend.world().state, volume), imported };
    },
    "POST /v1/volumes/{ref}/move": async ({ params, body, actor, ifMatch }) => {
      const { id, name, stack } = resolveRef("volume", backend.world().state.volume.values(), params.ref);
      requireStack(parts, actor, "volume.move", stack);
      const move = moveVolume({ ref: id, node: body.node, worldOf: worldOf(backend) });
      const command = ifUnchanged(`volume ${name}`, ifMatch, (state) => state.volume.get(id), move);
      for (const transfer of backend.dryRun(newTransfers(command))) await backend.checkMove(transfer);
      const { result } = await mutate(parts, actor, "volume.move", command);
      return volumeView(backend.world().state, result);
    },
  };
}

/** Wraps a command so that its result is the list of volume transfers that it starts. */
function newTransfers(command: Command<unknown>): Command<readonly VolumeTransfer[]> {
  return (state, context) => {
    const outcome = command(state, context);
    const result = outcome.changes.flatMap((change) =>
      change.kind === "volumeTransfer" && change.op === "put" ? [change.record] : [],
    );
    return { ...outcome, result };
  };
}

/** Returns a function that combines the current world with the state that a command sees. */
function worldOf(backend: Backend): (state: State) => World {
  return (state) => ({ ...backend.world(), state });
}

/** Responds only after the first bytes have arrived, so that an early failure becomes a normal error response. */
async function exportVolume(parts: Parts, actor: Actor, place: Place, isHead: boolean): Promise<Response> {
  const { backend, nodeStreams } = parts;
  const { volume, node } = dataPlace(backend.world().state, { ...place, worldOf: worldOf(backend) });
  requireStack(parts, actor, "volume.export", volume.stack);
  const headers = { "content-type": "application/x-tar", "cache-control": "no-store" };
  if (isHead) return new Response(null, { headers });
  await note(parts, actor, "volume.export", volume.name, `from ${node.name}`);
  const giveBack = nodeStreams.take(actor, node);
  const data = readVolume(backend, node.id, volume);
  try {
    const first = await data.next();
    return new Response(streamOf(first, data, giveBack), { headers });
  } catch (error) {
    giveBack();
    throw error;
  }
}

/**
 * Reads a volume and records a failure as a cluster event, because a response that has already started cannot carry an
 * error.
 */
async function* readVolume(backend: Backend, nodeId: NodeId, volume: Volume): AsyncGenerator<Uint8Array, void> {
  try {
    yield* backend.readVolume(nodeId, volume);
  } catch (error) {
    const { id, name } = volume;
    const message = `cannot export ${name}: ${reasonOf(error)}`;
    const draft = new Draft();
    draft.event({ type: "volume.export_failed", subject: { kind: "volume", id, name }, message });
    await backend.mutate(() => draft.finish(undefined)).catch(() => undefined);
    throw error;
  }
}

function streamOf(
  first: IteratorResult<Uint8Array, void>,
  data: AsyncGenerator<Uint8Array, void>,
  end: () => void,
): ReadableStream<Uint8Array> {
  let next: Promise<IteratorResult<Uint8Array, void>> | undefined = Promise.resolve(first);
  return new ReadableStream<Uint8Array>({
    async pull(controller) {
      try {
        const { done, value } = await (next ?? data.next());
        next = undefined;
        if (done !== true) return controller.enqueue(value);
        end();
        controller.close();
      } catch (error) {
        end();
        controller.error(error);
      }
    },
    async cancel() {
      end();
      await data.return();
    },
  });
}

type Upload = {
  readonly actor: Actor;
  readonly ifMatch: IfMatch | undefined;
  readonly allowEmpty: boolean;
  readonly archive: ReadableStream<Uint8Array> | null;
};

type Imported = ArchiveContents & { readonly replacedFiles: number };

/** Resolves when all data has arrived on the node. The data replaces the volume's content afterwards. */
async function receiveVolume(
  parts: Parts,
  upload: Upload,
  place: Place,
): Promise<{ readonly volume: Volume; readonly imported: Imported }> {
  const { actor, ifMatch } = upload;
  const { backend, nodeStreams, streams } = parts;
  const named = resolveRef("volume", backend.world().state.volume.values(), place.ref);
  requireStack(parts, actor, "volume.import", named.stack);
  checkIndex(`volume ${named.name}`, named, ifMatch);
  const input: ImportInput = { ...place, ref: named.id, worldOf: worldOf(backend) };
  const { volume, node } = importPlace(backend.world().state, input);
  const giveBack = nodeStreams.take(actor, node);
  const imported = await unpack(backend, node.id, volume, upload).finally(giveBack);
  try {
    // An upload can take long, and the token may have expired or been revoked meanwhile.
    const refusal = streams.refusalOf(actor);
    if (refusal !== undefined) throw refusal;
    const command = ifUnchanged(
      `volume ${volume.name}`,
      ifMatch,
      (state) => state.volume.get(volume.id),
      importVolume(input),
    );
    return { volume: (await mutate(parts, actor, "volume.import", command)).result, imported };
  } catch (error) {
    await backend.discardVolume(node.id, volume);
    throw error;
  }
}

async function unpack(
  backend: Backend,
  nodeId: NodeId,
  volume: Volume,
  { archive, allowEmpty }: Upload,
): Promise<Imported> {
  const what = `cannot import ${volume.name}`;
  let contents: ArchiveContents = { files: 0 };
  const checked = wholeArchive(what, piecesOf(what, archive), (found) => {
    contents = found;
    if (found.files > 0 || allowEmpty) return;
    throw new DavitError("invalid_input", `${what}: the archive has no files, so nothing was changed`, {
      wayOut:
        "check the path or volume name in the command that writes the archive. To empty the volume, add --allow-empty (API: allowEmpty=1)",
    });
  });
  const replacedFiles = await backend.receiveVolume(nodeId, volume, checked);
  return { ...contents, replacedFiles };
}

async function* piecesOf(what: string, archive: ReadableStream<Uint8Array> | null): AsyncGenerator<Uint8Array> {
  try {
    if (archive !== null) yield* archive;
  } catch (cause) {
    throw new DavitError("invalid_input", `${what}: the connection ended before the archive did: ${reasonOf(cause)}`, {
      wayOut: "run the command again: nothing was changed",
      cause,
    });
  }
}
