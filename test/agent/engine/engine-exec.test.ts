// Tests running commands in containers, over a real socket. Covers an engine whose runtime is stuck and a command that
// exits before its terminal is resized.

import { spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, type Server, type ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { afterEach, beforeEach, expect, test } from "vitest";
import { startExec } from "#workers/agent/engine/exec.ts";
import { EngineHttp } from "#workers/agent/engine/http-client.ts";

const TERMINAL = { argv: ["true"], tty: true, stdin: false, cols: 80, rows: 24 } as const;

let folder: string;
let server: Server;
let http: EngineHttp;
/** The engine's response when the command is inspected. */
let state: object;
/** Runs when the engine is asked to start the command. */
let onStart: (connection: Duplex) => void;

beforeEach(async () => {
  state = { Running: false, ExitCode: 7 };
  folder = await mkdtemp(join(tmpdir(), "davit-engine-"));
  server = createServer((request, response) => answer(request.url ?? "", response));
  server.on("upgrade", (_request, connection: Duplex) => onStart(connection));
  const socketPath = join(folder, "engine.sock");
  await new Promise<void>((resolve) => server.listen(socketPath, resolve));
  http = new EngineHttp(socketPath);
});

afterEach(async () => {
  server.closeAllConnections();
  server.close();
  await rm(folder, { recursive: true });
});

/** Responds as a real engine does for a command that has exited. */
function answer(url: string, response: ServerResponse): void {
  if (url.endsWith("/_ping")) response.setHeader("api-version", "1.41").end("OK");
  else if (url.includes("/resize")) response.writeHead(409).end('{"message":"process already finished"}');
  else if (url.endsWith("/exec/e1/json")) response.end(JSON.stringify(state));
  else response.writeHead(201).end('{"Id":"e1"}');
}

test("if Docker never opens the connection for an exec, the exec times out with an error that names the command", async () => {
  onStart = () => {};
  await expect(startExec(http, "c1", TERMINAL, () => {}, 50)).rejects.toMatchObject({
    kind: "timeout",
    message: "run true in c1: the container engine did not answer within 0.05 s",
  });
});

test("a command that exits before its terminal is resized still delivers its output and its exit code", async () => {
  onStart = (connection) => {
    connection.end("HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\ndone\r\n");
  };
  let output = "";
  const session = await startExec(http, "c1", TERMINAL, (_, bytes) => {
    output += new TextDecoder().decode(bytes);
  });
  expect(await session.exited).toBe(7);
  expect(output).toBe("done\r\n");
});

test("when an exec session is closed, its command gets SIGHUP if it has a terminal, and otherwise keeps running", async () => {
  onStart = (connection) =>
    void connection.write("HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n");
  const commands = [spawn("sleep", ["60"]), spawn("sleep", ["60"])] as const;
  const ended = new Promise((resolve) => commands[0].on("exit", (_code, signal) => resolve(signal)));
  for (const [at, command] of commands.toReversed().entries()) {
    state = { Running: true, Pid: command.pid };
    const session = await startExec(http, "c1", { ...TERMINAL, tty: at === 1 }, () => {});
    session.close();
  }
  expect(await ended).toBe("SIGHUP");
  expect(commands[1].exitCode ?? commands[1].signalCode).toBeNull();
  commands[1].kill();
});
