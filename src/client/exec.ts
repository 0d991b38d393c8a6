// Runs a command in a task's container. Input and output travel as exec frames over a WebSocket.

import { DavitError } from "../core/model/errors.ts";
import { encodeExecFrame, EXEC_FRAME, ExecFrameDecoder } from "../core/protocol/exec-frames.ts";
import type { Transport } from "./transport.ts";
import { openWebSocket, upgradeHeaders } from "./websocket.ts";

export type ExecQuery = {
  readonly argv: readonly string[];
  readonly tty: boolean;
  readonly cols?: number;
  readonly rows?: number;
  readonly user?: string;
  readonly workingDir?: string;
};

/** A command running in a task's container. */
export interface ExecStream {
  write(bytes: Uint8Array): void;
  /** Closes the command's standard input. */
  end(): void;
  resize(cols: number, rows: number): void;
  /**
   * Sets the listener that receives each output chunk, in order. Call it right after opening; output is buffered until
   * then.
   */
  onOutput(receive: (stream: "stdout" | "stderr", bytes: Uint8Array) => void): void;
  /** Resolves with the exit code after all output. Rejects with DavitError if the stream breaks first. */
  readonly exited: Promise<number>;
  close(): void;
}

/** Large writes are split into frames of this size. */
const CHUNK_BYTES = 64 * 1024;

/** Opens the exec stream. Rejects with DavitError if the server refuses it. */
export async function openExec(transport: Transport, ref: string, query: ExecQuery): Promise<ExecStream> {
  const { argv, tty, cols, rows, user, workingDir } = query;
  const entries = Object.entries({
    argv: JSON.stringify(argv),
    tty: tty ? "1" : "0",
    cols,
    rows,
    user,
    workdir: workingDir,
  });
  const parameters = new URLSearchParams(
    entries.flatMap(([name, value]): [string, string][] => (value === undefined ? [] : [[name, String(value)]])),
  );
  const path = `/v1/tasks/${encodeURIComponent(ref)}/exec?${parameters.toString()}`;
  const { socket, head } = await transport.upgrade({ method: "GET", path, headers: upgradeHeaders() });
  const output = new ExecOutput();
  const decoder = new ExecFrameDecoder();
  const websocket = openWebSocket(socket, head, {
    onMessage: (bytes) => {
      for (const frame of decoder.push(bytes)) output.receive(frame.type, frame.payload);
    },
    onClose: (reason) => output.handleClose(reason),
  });
  return {
    write: (bytes) => {
      for (let offset = 0; offset < bytes.length; offset += CHUNK_BYTES)
        websocket.send(encodeExecFrame(EXEC_FRAME.stdin, bytes.subarray(offset, offset + CHUNK_BYTES)));
    },
    end: () => websocket.send(encodeExecFrame(EXEC_FRAME.stdin, new Uint8Array())),
    resize: (columns, lines) =>
      websocket.send(encodeExecFrame(EXEC_FRAME.resize, encodeJson({ cols: columns, rows: lines }))),
    onOutput: (receive) => output.onOutput(receive),
    exited: output.exited,
    close: () => websocket.close(),
  };
}

function encodeJson(value: unknown): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(value));
}

type OutputListener = (stream: "stdout" | "stderr", bytes: Uint8Array) => void;

/** Handles incoming frames: buffers output until a listener is set, and settles `exited`. */
class ExecOutput {
  readonly exited: Promise<number>;
  #resolveExit: (code: number) => void = () => undefined;
  #rejectExit: (error: DavitError) => void = () => undefined;
  #listener: OutputListener | undefined;
  #buffered: Parameters<OutputListener>[] = [];

  constructor() {
    this.exited = new Promise<number>((resolve, reject) => {
      this.#resolveExit = resolve;
      this.#rejectExit = reject;
    });
    // avoid an unhandled rejection if the caller never awaits `exited`
    this.exited.catch(() => undefined);
  }

  onOutput(receive: OutputListener): void {
    this.#listener = receive;
    for (const [stream, bytes] of this.#buffered.splice(0)) receive(stream, bytes);
  }

  receive(type: number, payload: Uint8Array): void {
    if (type === EXEC_FRAME.stdout || type === EXEC_FRAME.stderr) {
      const stream = type === EXEC_FRAME.stdout ? "stdout" : "stderr";
      if (this.#listener === undefined) this.#buffered.push([stream, payload]);
      else this.#listener(stream, payload);
    } else if (type === EXEC_FRAME.exit) {
      this.#resolveExit((JSON.parse(new TextDecoder().decode(payload)) as { readonly exitCode: number }).exitCode);
    } else if (type === EXEC_FRAME.error) {
      this.#rejectExit(
        new DavitError(
          "engine_failed",
          `exec: ${(JSON.parse(new TextDecoder().decode(payload)) as { readonly message: string }).message}`,
        ),
      );
    }
  }

  /** Rejects `exited`, unless an exit or error frame has already settled it. */
  handleClose(reason: string): void {
    this.#rejectExit(
      new DavitError(
        "unavailable",
        `the connection closed before the command finished${reason === "" ? "" : `: ${reason}`}`,
        {
          hint: "the command may still run in the container",
        },
      ),
    );
  }
}
