// Runs volume operations on a node through its agent, with input and output of any size. Backpressure keeps memory use
// bounded. The agent ends an operation when its connection closes.

import { DavitError } from "#core/base/errors.ts";
import type { Node } from "#core/model/records.ts";
import type { BackupProgress } from "#core/model/volumes/volume-backup.ts";
import { encodeExecFrame, EXEC_FRAME } from "#core/protocol/exec-frames.ts";
import type {
  VolumeOperationName,
  VolumeOperationOutcome,
  VolumeRequest,
  VolumeResult,
} from "#core/protocol/volume-operations.ts";
import type { AgentClient } from "./client.ts";
import { type InputChunks, readFrames, sendInput } from "./host-stream.ts";

export type OperationOptions = {
  readonly input?: InputChunks;
  /** Aborting this signal ends the operation. */
  readonly signal?: AbortSignal | undefined;
  readonly onProgress?: ((progress: BackupProgress) => void) | undefined;
};

/**
 * A failed operation rejects with the agent's error code and hint, and a message that starts with the node's name. The
 * code is `not_supported` if the agent is too old. If reading `options.input` throws, the operation rejects with that
 * error.
 */
export type VolumeOperations = {
  /** Runs an operation and discards its output. */
  readonly call: <Name extends VolumeOperationName>(
    node: Node,
    name: Name,
    request: VolumeRequest<Name>,
    options?: OperationOptions,
  ) => Promise<VolumeResult<Name>>;
  /** Yields the operation's output as it arrives, and returns its result. */
  readonly stream: <Name extends VolumeOperationName>(
    node: Node,
    name: Name,
    request: VolumeRequest<Name>,
    options?: OperationOptions,
  ) => AsyncGenerator<Uint8Array, VolumeResult<Name>>;
};

/** The error of an operation whose direct connection to another node has failed. */
export class DirectConnectionError extends DavitError {}

export function createVolumeOperations(client: Pick<AgentClient, "openFrameStream">): VolumeOperations {
  const stream: VolumeOperations["stream"] = async function* (node, name, request, options = {}) {
    const { input = [], signal, onProgress } = options;
    const socket = await client.openFrameStream(node, "volumeOperation", { query: { name } });
    const close = (): void => void socket.destroy();
    let inputError: unknown;
    socket.write(encodeExecFrame(EXEC_FRAME.stdin, Buffer.from(JSON.stringify(request))));
    // Not awaited, because the input may stay idle long after the operation has ended.
    void sendInput(socket, input).catch((error: unknown) => {
      inputError = error;
      close();
    });
    signal?.addEventListener("abort", close);
    try {
      signal?.throwIfAborted();
      for await (const { type, payload } of readFrames(socket)) {
        if (type === EXEC_FRAME.stdout) yield payload;
        else if (type === EXEC_FRAME.stderr) onProgress?.(progressOf(payload));
        else if (type === EXEC_FRAME.exit) return resultOf(node, payload) as VolumeResult<typeof name>;
      }
      throw new DavitError("unavailable", `the connection to ${node.name} ended during the operation`);
    } catch (error) {
      throw inputError ?? error;
    } finally {
      signal?.removeEventListener("abort", close);
      close();
    }
  };
  return { stream, call: (node, name, request, options) => runToCompletion(stream(node, name, request, options)) };
}

/** Passes an operation's output to `onOutput`, and returns its result. */
export async function runToCompletion<Result>(
  operation: AsyncGenerator<Uint8Array, Result>,
  onOutput?: (bytes: Uint8Array) => void | Promise<void>,
): Promise<Result> {
  for (;;) {
    const step = await operation.next();
    if (step.done === true) return step.value;
    await onOutput?.(step.value);
  }
}

function progressOf(payload: Uint8Array): BackupProgress {
  const { doneBytes, totalBytes } = JSON.parse(new TextDecoder().decode(payload)) as BackupProgress;
  return { doneBytes, totalBytes };
}

function resultOf(node: Node, payload: Uint8Array): unknown {
  const outcome = JSON.parse(new TextDecoder().decode(payload)) as VolumeOperationOutcome;
  if (!("error" in outcome)) return outcome.result;
  const { code, message, kind, hint, isPeerConnectionError } = outcome.error;
  const ErrorClass = isPeerConnectionError ? DirectConnectionError : DavitError;
  throw new ErrorClass(code, `${node.name}: ${message}`, { kind, hint });
}
