// Runs a command in a task's container over an upgraded HTTP connection. Incoming frames carry input and the terminal
// size. Outgoing frames carry output and the exit code.

import type { Duplex } from "node:stream";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { type QueryReader, UPGRADE_RESPONSE } from "#core/protocol/agent-api.ts";
import { EXEC_FRAME, encodeExecFrame, type ExecFrame, ExecFrameDecoder } from "#core/protocol/exec-frames.ts";
import type { Clock } from "#ports/clock.ts";
import { EngineError, type ExecRequest, type ExecSession } from "#ports/container-engine.ts";
import { isUp } from "../plan/base/types.ts";
import { takeTurn } from "../volumes/base/container-turns.ts";
import type { HttpHandlerContext } from "./context.ts";
import { functionAssignmentOf } from "./logs.ts";

/**
 * The limit for input that the command has not read yet. Above this limit, the agent stops reading from the connection.
 */
const MAX_UNWRITTEN_BYTES = 1024 * 1024;
/** The command line waits 10 s for a command to start. A later start would run unseen. */
const MAX_PAUSE_WAIT_MS = 8_000;
/** Docker answers before the command has started, so a pause is kept away for this long. */
const COMMAND_START_MS = 2_000;

/**
 * Runs until the command exits or the connection closes. If the command cannot start, throws before the HTTP upgrade.
 */
export async function serveExec(
  context: HttpHandlerContext,
  taskId: string,
  query: QueryReader<"exec">,
  socket: Duplex,
  initialBytes: Uint8Array,
): Promise<void> {
  const request = readExecRequest(query);
  const container = context.core.engineView.containers.find(
    (candidate) => candidate.labels["davit.task"] === taskId && isUp(candidate),
  );
  if (container === undefined)
    throw new DavitError(
      "unavailable",
      `cannot run a command in task ${taskId}: it has no running container on this node`,
      {
        hint: "see `davit service ps SERVICE`",
      },
    );
  if (functionAssignmentOf(context, taskId) !== undefined && /^(\/bin\/)?(ba)?sh$/.test(request.argv[0] ?? ""))
    throw new DavitError("conflict", "cannot start a shell: the container of a function has none", {
      hint: "see `davit function logs FUNCTION`, or run the function on your machine with `davit function dev`",
    });
  const serve = (): Promise<void> =>
    serveSession(socket, initialBytes, (onOutput) =>
      context.engine.exec(container.id, request, onOutput).catch(rethrowRefusal),
    );
  const endTurn = await waitForPause(context.core.clock, taskId, container.id);
  await (context.core.lightSleep?.whileThawed(taskId, serve) ?? serve()).finally(endTurn);
}

/** Returns a function that allows the next pause. Throws `unavailable` if the present one lasts too long. */
async function waitForPause(clock: Clock, taskId: string, containerId: string): Promise<() => void> {
  const turn = takeTurn(clock, [containerId], COMMAND_START_MS, { isShared: true });
  const timeout = Promise.withResolvers<undefined>();
  const timer = clock.after(MAX_PAUSE_WAIT_MS, () => timeout.resolve(undefined));
  const endTurn = await Promise.race([turn, timeout.promise]);
  timer.cancel();
  if (endTurn !== undefined) return endTurn;
  throw new DavitError("unavailable", `cannot run a command in task ${taskId}: it is paused for a backup or a copy`, {
    hint: "try again in a few seconds",
  });
}

/** The coordinator reports other errors than a conflict as `unavailable`, which tells scripts to try again. */
function rethrowRefusal(cause: unknown): never {
  throw cause instanceof EngineError && cause.kind === "invalid"
    ? new DavitError("conflict", cause.message, { cause })
    : cause;
}

/**
 * Opens an exec session, upgrades the connection, and relays frames between them until the command exits or the
 * connection closes.
 */
export async function serveSession(
  socket: Duplex,
  initialBytes: Uint8Array,
  open: (onOutput: (stream: "stdout" | "stderr", bytes: Uint8Array) => void) => Promise<ExecSession>,
): Promise<void> {
  const disconnected = new Promise<"disconnected">((resolve) => {
    socket.on("close", () => resolve("disconnected"));
    socket.on("end", () => resolve("disconnected"));
  });
  const send = (type: number, payload: Uint8Array): boolean => socket.write(encodeExecFrame(type, payload));
  const bufferedOutput: [number, Uint8Array][] = [];
  let isUpgraded = false;
  const session: ExecSession = await open((stream, bytes) => {
    const type = stream === "stdout" ? EXEC_FRAME.stdout : EXEC_FRAME.stderr;
    if (!isUpgraded) bufferedOutput.push([type, bytes]);
    else if (!send(type, bytes)) session.setOutputPaused?.(true);
  });
  socket.on("drain", () => session.setOutputPaused?.(false));
  socket.write(UPGRADE_RESPONSE);
  isUpgraded = true;
  for (const [type, bytes] of bufferedOutput) send(type, bytes);
  forwardInput(session, socket, initialBytes);
  try {
    const result = await Promise.race([session.exited, disconnected]);
    if (result !== "disconnected") send(EXEC_FRAME.exit, Buffer.from(JSON.stringify({ exitCode: result })));
  } catch (error) {
    send(EXEC_FRAME.error, Buffer.from(JSON.stringify({ message: reasonOf(error) })));
  } finally {
    session.exited.catch(() => {});
    session.close();
    socket.end();
  }
}

function forwardInput(session: ExecSession, socket: Duplex, initialBytes: Uint8Array): void {
  const decoder = new ExecFrameDecoder();
  let unwrittenBytes = 0;
  const write = (bytes: Uint8Array): void => {
    unwrittenBytes += bytes.length;
    if (unwrittenBytes > MAX_UNWRITTEN_BYTES) socket.pause();
    session.write(bytes, () => {
      unwrittenBytes -= bytes.length;
      if (unwrittenBytes <= MAX_UNWRITTEN_BYTES) socket.resume();
    });
  };
  const onData = (bytes: Uint8Array): void => {
    try {
      for (const frame of decoder.push(bytes)) handleFrame({ ...session, write }, frame);
    } catch (error) {
      socket.destroy(error instanceof Error ? error : undefined);
    }
  };
  if (initialBytes.length > 0) onData(initialBytes);
  socket.on("data", onData);
}

function handleFrame(session: ExecSession, frame: ExecFrame): void {
  if (frame.type === EXEC_FRAME.stdin) {
    if (frame.payload.length === 0) session.end();
    else session.write(frame.payload);
    return;
  }
  if (frame.type !== EXEC_FRAME.resize) return;
  const size = JSON.parse(new TextDecoder().decode(frame.payload)) as {
    readonly cols?: unknown;
    readonly rows?: unknown;
  };
  // Resizing fails only if the command has exited, and its exit code is about to be sent.
  if (typeof size.cols === "number" && typeof size.rows === "number")
    session.resize(size.cols, size.rows).catch(() => {});
}

/** Parses an exec request from the URL's query parameters. */
export function readExecRequest(query: QueryReader<"exec">): ExecRequest {
  const argv = readArgv(query.get("argv"));
  const tty = query.get("tty") === "1";
  const size = { cols: Number(query.get("cols")), rows: Number(query.get("rows")) };
  return {
    argv,
    tty,
    stdin: true,
    ...(query.get("user") === null ? {} : { user: query.get("user") ?? "" }),
    ...(query.get("workdir") === null ? {} : { workingDir: query.get("workdir") ?? "" }),
    ...(query.get("env") === null ? {} : { env: JSON.parse(query.get("env") ?? "") as Record<string, string> }),
    ...(size.cols > 0 && size.rows > 0 ? size : {}),
  };
}

/** Parses the `argv` query parameter: a JSON array with a program and its arguments. */
export function readArgv(text: string | null): readonly string[] {
  try {
    const argv: unknown = JSON.parse(text ?? "");
    if (Array.isArray(argv) && argv.length > 0 && argv.every((part) => typeof part === "string")) return argv;
  } catch {
    // Invalid JSON is reported below.
  }
  throw new DavitError("invalid_input", "exec: argv must be a non-empty JSON array of strings");
}
