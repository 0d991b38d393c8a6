// Serves one volume operation on an upgraded connection. It decodes the request and the input, runs the operation, and
// sends its output and outcome. Both directions apply backpressure.

import { type Duplex, PassThrough } from "node:stream";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { BackupProgress } from "#core/model/volumes/volume-backup.ts";
import { UPGRADE_RESPONSE } from "#core/protocol/agent-api.ts";
import { encodeExecFrame, EXEC_FRAME, ExecFrameDecoder } from "#core/protocol/exec-frames.ts";
import type { VolumeOperationName, VolumeOperationOutcome } from "#core/protocol/volume-operations.ts";
import type { PassOptions } from "#core/protocol/volume-transfer-calls.ts";
import { createBackupOperations } from "./backup/operations.ts";
import {
  type OperationContext,
  PeerConnectionError,
  type VolumeOperationDeps,
  type VolumeOperation,
} from "./base/operation.ts";
import { observePrograms, writeWithBackpressure } from "./base/program.ts";
import { holdMoment } from "./moment/held-moments.ts";
import { TRANSFER_OPERATIONS } from "./transfer/operations.ts";

const FRAME_BYTES = 256 * 1024;

const VOLUME_OPERATIONS: { readonly [Name in VolumeOperationName]: VolumeOperation<Name> } = {
  ...createBackupOperations(),
  ...TRANSFER_OPERATIONS,
  holdMoment,
};

/**
 * Runs until the operation ends. Throws `not_found` before the HTTP upgrade if the operation is unknown. The
 * operation's programs run with a low priority unless the request has `isFinal`. That field marks the last pass of a
 * copy, which a service is waiting for.
 */
export async function serveVolumeOperation(
  host: VolumeOperationDeps,
  name: string,
  socket: Duplex,
  initialBytes: Uint8Array,
): Promise<void> {
  if (!Object.hasOwn(VOLUME_OPERATIONS, name))
    throw new DavitError("not_found", `the agent has no volume operation ${name}`);
  const operation = VOLUME_OPERATIONS[name as VolumeOperationName] as (
    context: OperationContext,
    request: unknown,
  ) => Promise<unknown>;
  const abort = new AbortController();
  const disconnect = (): void => abort.abort(new DavitError("unavailable", "the coordinator closed the connection"));
  socket.on("close", disconnect).on("end", disconnect);
  socket.write(UPGRADE_RESPONSE);
  const { request, input } = readInput(socket, initialBytes, abort.signal);
  const output = async (bytes: Uint8Array): Promise<void> => {
    for (let offset = 0; offset < bytes.length; offset += FRAME_BYTES) {
      const frame = encodeExecFrame(EXEC_FRAME.stdout, bytes.subarray(offset, offset + FRAME_BYTES));
      await writeWithBackpressure(socket, frame);
    }
  };
  const reportProgress = (progress: BackupProgress): void => {
    if (socket.writable && !socket.writableNeedDrain)
      socket.write(encodeExecFrame(EXEC_FRAME.stderr, Buffer.from(JSON.stringify(progress))));
  };
  const context = { ...host, input, output, reportProgress, signal: abort.signal };
  const outcome = await request
    .then((json) => {
      const fields = JSON.parse(json) as PassOptions;
      const onProgramStart = fields.isFinal === true ? undefined : host.lowerPriority;
      return observePrograms(onProgramStart, () => operation(context, fields));
    })
    .then((result): VolumeOperationOutcome => ({ result }), toFailure);
  input.destroy();
  socket.end(encodeExecFrame(EXEC_FRAME.exit, Buffer.from(JSON.stringify(outcome))));
}

/**
 * The first frame is the request. An empty frame ends the input. `initialBytes` arrived together with the
 * HTTP upgrade request.
 */
function readInput(
  socket: Duplex,
  initialBytes: Uint8Array,
  signal: AbortSignal,
): { readonly request: Promise<string>; readonly input: PassThrough } {
  const { promise: request, resolve, reject } = Promise.withResolvers<string>();
  const input = new PassThrough();
  const decoder = new ExecFrameDecoder();
  let hasRequest = false;
  const onData = (bytes: Uint8Array): void => {
    try {
      for (const { payload } of decoder.push(bytes)) {
        if (!hasRequest) resolve(Buffer.from(payload).toString());
        else if (input.destroyed) return;
        else if (payload.length === 0) input.end();
        else if (!input.write(payload)) socket.pause();
        hasRequest = true;
      }
    } catch {
      socket.destroy();
    }
  };
  input.on("drain", () => socket.resume()).on("close", () => socket.resume());
  signal.addEventListener("abort", () => {
    reject(signal.reason);
    input.destroy();
  });
  if (initialBytes.length > 0) onData(initialBytes);
  socket.on("data", onData);
  return { request, input };
}

function toFailure(error: unknown): VolumeOperationOutcome {
  const { code = "unavailable", kind, hint } = error instanceof DavitError ? error : {};
  const isPeerConnectionError = error instanceof PeerConnectionError;
  return { error: { code, kind, message: reasonOf(error), hint, isPeerConnectionError } };
}
