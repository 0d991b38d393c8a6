// Runs a program on this host as root and streams its input and output to the coordinator, for `davit cp`. The
// stream uses the same frames as `exec` in a container. Both directions apply backpressure, and the program is killed
// when the connection closes.

import { spawn } from "node:child_process";
import type { Duplex } from "node:stream";
import { type HostStreamExit, UPGRADE_RESPONSE } from "#core/protocol/agent-api.ts";
import { EXEC_FRAME, encodeExecFrame, ExecFrameDecoder } from "#core/protocol/exec-frames.ts";
import { HOST_ENVIRONMENT } from "../os/run-command.ts";

/** How much of the end of the program's stderr is kept for the exit frame. */
const MAX_STDERR_CHARS = 4_096;

/**
 * Runs until the program exits or the connection closes. The exit frame has the end of the program's error output in
 * its `said` field.
 */
export async function streamProgram(
  [program = "", ...args]: readonly string[],
  socket: Duplex,
  initialBytes: Uint8Array,
): Promise<void> {
  // Use a separate process group, so that all processes of a pipeline can be killed together.
  const child = spawn(program, args, { env: HOST_ENVIRONMENT, detached: true });
  const killGroup = (): void => {
    if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
    try {
      process.kill(-child.pid, "SIGKILL");
    } catch {
      // The process has just exited.
    }
  };
  socket.write(UPGRADE_RESPONSE);
  let stderrTail = "";
  child.stderr
    .setEncoding("utf8")
    .on("data", (text: string) => (stderrTail = (stderrTail + text).slice(-MAX_STDERR_CHARS)));
  child.stdout.on("data", (bytes: Uint8Array) => {
    if (!socket.write(encodeExecFrame(EXEC_FRAME.stdout, bytes))) child.stdout.pause();
  });
  socket.on("drain", () => child.stdout.resume());
  // The write fails if the program exits before it has read all input. The exit code reports that failure.
  child.stdin.on("error", () => undefined);
  forwardInput(child.stdin, socket, initialBytes, killGroup);
  const { promise: disconnected, resolve: resolveDisconnected } = Promise.withResolvers<undefined>();
  socket.on("close", () => resolveDisconnected(undefined));
  const { promise: exited, resolve } = Promise.withResolvers<HostStreamExit>();
  child.on("error", (error) => resolve({ exitCode: 127, said: error.message }));
  child.on("close", (code) => resolve({ exitCode: code ?? 1, said: stderrTail.trim() }));
  const result = await Promise.race([exited, disconnected]);
  killGroup();
  if (result !== undefined) socket.write(encodeExecFrame(EXEC_FRAME.exit, Buffer.from(JSON.stringify(result))));
  socket.end();
}

/** Forwards input frames to the program. An empty frame closes its standard input. */
function forwardInput(
  stdin: NodeJS.WritableStream,
  socket: Duplex,
  initialBytes: Uint8Array,
  onError: () => void,
): void {
  const decoder = new ExecFrameDecoder();
  const onData = (bytes: Uint8Array): void => {
    try {
      for (const { type, payload } of decoder.push(bytes)) {
        if (type !== EXEC_FRAME.stdin) continue;
        if (payload.length === 0) stdin.end();
        else if (!stdin.write(payload)) socket.pause();
      }
    } catch {
      onError();
    }
  };
  stdin.on("drain", () => socket.resume());
  stdin.on("close", () => socket.resume());
  if (initialBytes.length > 0) onData(initialBytes);
  socket.on("data", onData);
}
