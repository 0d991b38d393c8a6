// Runs a command in a running container (Docker's exec API). Input and output use an upgraded HTTP connection. The
// upgrade uses node:http, because fetch cannot hand over its socket.

import { request as httpRequest } from "node:http";
import type { Duplex } from "node:stream";
import { optionalField } from "#core/base/optional-field.ts";
import { EngineError, type ExecRequest, type ExecSession } from "#ports/container-engine.ts";
import { CALL_TIMEOUT_MS, type EngineHttp } from "./http-client.ts";
import { LogFrameDecoder } from "./streams.ts";

/** The maximum number of polls for the exit code. Docker records the code shortly after it closes the connection. */
const EXIT_CODE_POLL_ATTEMPTS = 50;
const EXIT_CODE_POLL_INTERVAL_MS = 20;

/**
 * Starts a command in a container. Rejects with an EngineError if the command cannot be started, or if Docker does not
 * confirm the start within `timeoutMs`.
 */
export async function startExec(
  http: EngineHttp,
  containerId: string,
  request: ExecRequest,
  onOutput: (stream: "stdout" | "stderr", bytes: Uint8Array) => void,
  timeoutMs = CALL_TIMEOUT_MS,
): Promise<ExecSession> {
  const description = `run ${request.argv[0] ?? "a command"} in ${containerId.slice(0, 12)}`;
  const { Id: execId } = (await http.json(`/containers/${containerId}/exec`, {
    method: "POST",
    body: createExecBody(request),
    description,
  })) as {
    readonly Id: string;
  };
  const socket = await openUpgradedConnection(
    http,
    await http.path(`/exec/${execId}/start`),
    JSON.stringify({ Detach: false, Tty: request.tty }),
    description,
    timeoutMs,
  );
  const resize = async (cols: number, rows: number): Promise<void> => {
    await http.json(`/exec/${execId}/resize`, {
      method: "POST",
      query: { w: String(cols), h: String(rows) },
      description: "resize the terminal",
    });
  };
  forwardOutput(socket, request.tty, onOutput);
  const exited = waitForClose(socket).then(() => pollExitCode(http, execId, description));
  // Prevent an unhandled rejection: the caller may await `exited` only later.
  exited.catch(() => {});
  // Resizing fails if the command has already exited. A running command still works with a wrong terminal size, so
  // errors are ignored.
  if (request.tty && request.cols !== undefined && request.rows !== undefined)
    await resize(request.cols, request.rows).catch(() => {});
  return {
    ...socketControls(socket),
    resize,
    exited,
    close: () => {
      socket.destroy();
      if (request.tty) hangUp(http, execId).catch(() => {});
    },
  };
}

/** Without a terminal, Docker sends standard output and standard error in frames. */
export function forwardOutput(
  socket: Duplex,
  tty: boolean,
  onOutput: (stream: "stdout" | "stderr", bytes: Uint8Array) => void,
): void {
  const decoder = new LogFrameDecoder();
  socket.on("data", (bytes: Uint8Array) => {
    if (tty) return onOutput("stdout", bytes);
    for (const chunk of decoder.push(bytes)) onOutput(chunk.stream, chunk.bytes);
  });
}

export function socketControls(socket: Duplex): Pick<ExecSession, "write" | "end" | "setOutputPaused"> {
  return {
    write: (bytes, onWritten) => void socket.write(bytes, () => onWritten?.()),
    end: () => void socket.end(),
    setOutputPaused: (isPaused) => {
      if (isPaused) socket.pause();
      else socket.resume();
    },
  };
}

function createExecBody(request: ExecRequest): Record<string, unknown> {
  return {
    AttachStdin: request.stdin,
    AttachStdout: true,
    AttachStderr: true,
    Tty: request.tty,
    Cmd: request.argv,
    ...optionalField("User", request.user),
    ...optionalField("WorkingDir", request.workingDir),
    ...optionalField("Privileged", request.privileged),
    ...(request.env === undefined
      ? {}
      : { Env: Object.entries(request.env).map(([name, value]) => `${name}=${value}`) }),
  };
}

/**
 * Sends SIGHUP to the command, as the kernel does when a terminal closes. Otherwise Docker would keep the shell
 * running, although nobody can reach it.
 */
async function hangUp(http: EngineHttp, execId: string): Promise<void> {
  const state = (await http.json(`/exec/${execId}/json`, { description: "close a terminal" })) as {
    readonly Running: boolean;
    readonly Pid?: number;
  };
  if (state.Running && state.Pid !== undefined && state.Pid > 1) process.kill(state.Pid, "SIGHUP");
}

/**
 * Resolves with the upgraded connection for input and output. It needs a timeout, because Docker never responds if the
 * container's runtime is stuck.
 */
export function openUpgradedConnection(
  http: EngineHttp,
  path: string,
  body: string,
  description: string,
  timeoutMs: number,
): Promise<Duplex> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const upgraded = new Promise<Duplex>((resolve, reject) => {
    const headers = {
      connection: "Upgrade",
      upgrade: "tcp",
      "content-type": "application/json",
      "content-length": Buffer.byteLength(body),
    };
    const request = httpRequest({ socketPath: http.socketPath, path, method: "POST", headers });
    request.on("upgrade", (_response, socket, head) => {
      if (head.length > 0) socket.unshift(head);
      resolve(socket);
    });
    request.on("response", (response) => {
      response.resume();
      reject(new EngineError("failed", `${description}: the container engine answered ${response.statusCode ?? 0}`));
    });
    request.on("error", (cause) =>
      reject(new EngineError("unreachable", `${description}: ${cause.message}`, { cause })),
    );
    timer = setTimeout(() => {
      reject(
        new EngineError("timeout", `${description}: the container engine did not answer within ${timeoutMs / 1_000} s`),
      );
      request.destroy();
    }, timeoutMs);
    request.end(body);
  });
  return upgraded.finally(() => clearTimeout(timer));
}

export function waitForClose(socket: Duplex): Promise<void> {
  return new Promise((resolve) => {
    socket.on("end", resolve);
    socket.on("close", resolve);
    socket.on("error", () => resolve());
  });
}

async function pollExitCode(http: EngineHttp, execId: string, description: string): Promise<number> {
  for (let attempt = 0; attempt < EXIT_CODE_POLL_ATTEMPTS; attempt++) {
    const state = (await http.json(`/exec/${execId}/json`, { description })) as {
      readonly Running: boolean;
      readonly ExitCode: number | null;
    };
    if (!state.Running && state.ExitCode !== null) return state.ExitCode;
    await Bun.sleep(EXIT_CODE_POLL_INTERVAL_MS);
  }
  throw new EngineError("timeout", `${description}: the command is still running after its connection closed`);
}
