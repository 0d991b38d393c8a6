// A program of this host, run as root, whose input and output pass through the coordinator: it copies the data of volumes. Frames are those of
// a command in a container. Whichever side is slower sets the pace, and the program ends with the connection.

import { spawn } from "node:child_process";
import type { Duplex } from "node:stream";
import type { HostStreamExit, QueryReader } from "../../../src/core/protocol/agent-api.ts";
import { EXEC_FRAME, encodeExecFrame, ExecFrameDecoder } from "../../../src/core/protocol/exec-frames.ts";
import { HOST_ENVIRONMENT } from "../network/run-command.ts";
import { readArgv, UPGRADE_RESPONSE } from "./exec.ts";

/** The end of what it says when it fails: its last lines. */
const MAX_SAID_CHARS = 4_096;

/** Runs until the program ends or the connection does. Throws before the upgrade when the request names no program. */
export async function serveHostStream(
  query: QueryReader<"hostStream">,
  socket: Duplex,
  head: Uint8Array,
): Promise<void> {
  const [program = "", ...words] = readArgv(query.get("argv"));
  // a group of its own, so that all programs of a pipe end together
  const child = spawn(program, words, { env: HOST_ENVIRONMENT, detached: true });
  const end = (): void => {
    if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
    try {
      process.kill(-child.pid, "SIGKILL");
    } catch {
      // it has just ended
    }
  };
  socket.write(UPGRADE_RESPONSE);
  let said = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (said = (said + text).slice(-MAX_SAID_CHARS)));
  child.stdout.on("data", (bytes: Uint8Array) => {
    if (!socket.write(encodeExecFrame(EXEC_FRAME.stdout, bytes))) child.stdout.pause();
  });
  socket.on("drain", () => child.stdout.resume());
  // a program that ends before it read all of its input tells why by its exit code
  child.stdin.on("error", () => undefined);
  takeInput(child.stdin, socket, head, end);
  const { promise: gone, resolve: leave } = Promise.withResolvers<undefined>();
  socket.on("close", () => leave(undefined));
  const { promise: ended, resolve } = Promise.withResolvers<HostStreamExit>();
  child.on("error", (error) => resolve({ exitCode: 127, said: error.message }));
  child.on("close", (code) => resolve({ exitCode: code ?? 1, said: said.trim() }));
  const result = await Promise.race([ended, gone]);
  end();
  if (result !== undefined) socket.write(encodeExecFrame(EXEC_FRAME.exit, Buffer.from(JSON.stringify(result))));
  socket.end();
}

/** An empty frame ends the input. */
function takeInput(stdin: NodeJS.WritableStream, socket: Duplex, head: Uint8Array, fail: () => void): void {
  const decoder = new ExecFrameDecoder();
  const take = (bytes: Uint8Array): void => {
    try {
      for (const { type, payload } of decoder.push(bytes)) {
        if (type !== EXEC_FRAME.stdin) continue;
        if (payload.length === 0) stdin.end();
        else if (!stdin.write(payload)) socket.pause();
      }
    } catch {
      fail();
    }
  };
  stdin.on("drain", () => socket.resume());
  stdin.on("close", () => socket.resume());
  if (head.length > 0) take(head);
  socket.on("data", take);
}
