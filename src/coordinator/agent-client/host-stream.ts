// Runs a program as root on a node through its agent, and streams input and output of any size. Backpressure keeps
// memory use bounded. The program is killed when the connection closes.

import type { Duplex } from "node:stream";
import { DavitError, reasonOf, rethrowAsTooOld } from "#core/base/errors.ts";
import type { Node } from "#core/model/records.ts";
import type { HostStreamExit } from "#core/protocol/agent-api.ts";
import { encodeExecFrame, EXEC_FRAME, type ExecFrame, ExecFrameDecoder } from "#core/protocol/exec-frames.ts";
import type { AgentClient } from "./client.ts";

const FRAME_BYTES = 256 * 1024;

export type InputChunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** Yields the program's output as it arrives, until the program exits. Aborting `signal` kills the program. */
export type HostStream = (
  node: Node,
  argv: readonly string[],
  input?: InputChunks,
  signal?: AbortSignal,
) => AsyncGenerator<Uint8Array, void>;

/**
 * The stream throws `not_supported` if the agent is too old, and rethrows errors of `input`. After a non-zero exit
 * code, the stream throws an error with the program's last error output.
 */
export function createHostStream(client: AgentClient): HostStream {
  return async function* (node, argv, input = [], signal) {
    const action = `run ${argv[0] ?? ""} on ${node.name}`;
    const socket = await client
      .openFrameStream(node, "hostStream", { query: { argv: JSON.stringify(argv) } })
      .catch(
        rethrowAsTooOld(`${action}: the node's agent is too old to copy data`, "run davit upgrade, then try again"),
      );
    let inputError: unknown;
    // Not awaited, because the input may stay idle long after the program has exited.
    void sendInput(socket, input).catch((error: unknown) => {
      inputError = error;
      socket.destroy();
    });
    signal?.addEventListener("abort", () => socket.destroy(), { once: true });
    try {
      signal?.throwIfAborted();
      for await (const { type, payload } of readFrames(socket)) {
        if (type === EXEC_FRAME.stdout) yield payload;
        else if (type === EXEC_FRAME.exit)
          return checkExit(argv[0] === "bash" || argv[0] === "sh" ? `on ${node.name}` : action, payload);
      }
      throw new DavitError("unavailable", `${action}: the connection ended before the program did`);
    } catch (error) {
      throw inputError ?? error;
    } finally {
      socket.destroy();
    }
  };
}

/** Discards a program's output and waits for the program to exit. */
export async function discardOutput(output: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const _ of output);
}

/** Sends the input as frames, followed by the empty frame that ends it. */
export async function sendInput(socket: Duplex, input: InputChunks): Promise<void> {
  for await (const bytes of input) {
    for (let offset = 0; offset < bytes.length; offset += FRAME_BYTES) {
      if (socket.destroyed) return;
      const frame = encodeExecFrame(EXEC_FRAME.stdin, bytes.subarray(offset, offset + FRAME_BYTES));
      if (!socket.write(frame)) await waitForDrain(socket);
    }
  }
  if (!socket.destroyed) socket.write(encodeExecFrame(EXEC_FRAME.stdin, new Uint8Array()));
}

/** Resolves when the socket is writable again or has closed. */
export function waitForDrain(socket: Duplex): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      socket.off("drain", done);
      socket.off("close", done);
      resolve();
    };
    socket.on("drain", done);
    socket.on("close", done);
  });
}

export async function* readFrames(socket: Duplex): AsyncGenerator<ExecFrame> {
  const decoder = new ExecFrameDecoder();
  try {
    for await (const bytes of socket) yield* decoder.push(bytes as Uint8Array);
  } catch (cause) {
    if (cause instanceof DavitError) throw cause;
    throw new DavitError("unavailable", `the connection to the node broke: ${reasonOf(cause)}`, { cause });
  }
}

/** Throws if the exit frame has a non-zero exit code. The frame's `said` field is the program's last error output. */
function checkExit(action: string, payload: Uint8Array): void {
  const { exitCode, said: errorOutput } = JSON.parse(new TextDecoder().decode(payload)) as HostStreamExit;
  if (exitCode === 0) return;
  const lines = errorOutput.split("\n").slice(-4).join("; ");
  // When the disk is full, `tar` reports only that it wrote too few bytes.
  const cause = /^tar: .*: Wrote only \d+ of \d+ bytes/m.test(errorOutput) ? "the disk is full: " : "";
  throw new DavitError("unavailable", `${action}: ${cause}${lines === "" ? `exit code ${exitCode}` : lines}`);
}
