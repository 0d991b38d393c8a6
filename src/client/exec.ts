// Opens streams to containers. The streams are used to run commands, run one-off containers (`davit run`), copy files
// and forward TCP connections. Input and output travel over a WebSocket as exec frames, each with a type and a payload.

import { DavitError } from "#core/base/errors.ts";
import { ACK_HEADER, encodeExecFrame, EXEC_FRAME, ExecFrameDecoder } from "#core/protocol/exec-frames.ts";
import type { ApiRequest, Transport } from "./transport.ts";
import { openWebSocket, upgradeHeaders } from "./websocket.ts";

export type ExecQuery = {
  readonly argv: readonly string[];
  readonly tty: boolean;
  readonly cols?: number;
  readonly rows?: number;
  readonly user?: string;
  readonly workingDir?: string;
  readonly env?: Readonly<Record<string, string>>;
};

/** Without `argv`, the container runs the service's command. */
export type OneOffQuery = Omit<ExecQuery, "argv"> & {
  readonly argv?: readonly string[];
  readonly entrypoint?: readonly string[];
  /**
   * The ID of a run template: a service definition that is used for this container instead of the deployed definition.
   */
  readonly template?: string;
};

/** A command running in a task's container. */
export interface ExecStream {
  write(bytes: Uint8Array): void;
  /** Sends all input with backpressure, then closes the command's standard input. Stops early if the command exits. */
  writeAll(input: AsyncIterable<Uint8Array>): Promise<void>;
  /** Closes the command's standard input. */
  end(): void;
  resize(cols: number, rows: number): void;
  /**
   * Sets the listener that receives each output chunk, in order. Call this method right after the stream opens. Until
   * then, output is buffered.
   */
  onOutput(receive: (stream: "stdout" | "stderr", bytes: Uint8Array) => void): void;
  /** Pauses or resumes the output, for backpressure. */
  setOutputPaused(isPaused: boolean): void;
  /** Resolves when a one-off container has started. Never resolves for other streams. */
  readonly started: Promise<void>;
  /** Resolves with the exit code after all output. Rejects with DavitError if the stream breaks first. */
  readonly exited: Promise<number>;
  close(): void;
}

/** Large writes are split into frames of this size. */
const CHUNK_BYTES = 64 * 1024;

/**
 * The maximum amount of sent input that the coordinator has not acknowledged yet. It is well below the coordinator's
 * own limit.
 */
const INPUT_WINDOW_BYTES = 2 * 1024 * 1024;

/** Returns the query parameters of the exec and run endpoints. */
export function commandParameters({ argv, entrypoint, env, tty, workingDir, ...rest }: OneOffQuery) {
  const json = (value: unknown): string | undefined => (value === undefined ? undefined : JSON.stringify(value));
  return {
    ...rest,
    argv: json(argv),
    entrypoint: json(entrypoint),
    env: json(env),
    tty: tty ? "1" : "0",
    workdir: workingDir,
  };
}

/** Rejects with DavitError if the server refuses the stream. Messages of later errors start with `errorPrefix`. */
export async function openExec(
  transport: Transport,
  path: string,
  errorPrefix: string,
  options: Pick<ApiRequest, "timeoutMs" | "headers"> = {},
): Promise<ExecStream> {
  const headers = { ...options.headers, ...upgradeHeaders(), [ACK_HEADER]: "1" };
  const { socket, head } = await transport
    .upgrade({ method: "GET", path, ...options, headers })
    .catch((error: unknown) => {
      if (!(error instanceof DavitError) || error.code !== "timeout") throw error;
      // The coordinator answers only after the task's node has, so the silence may be that node's.
      throw new DavitError("timeout", `${errorPrefix}: the task's node or the coordinator does not answer`, {
        hint: "see `davit node ls`. An edge node whose link is down counts as ready until it misses a heartbeat",
        cause: error,
      });
    });
  const frameHandler = new ExecFrameHandler(errorPrefix);
  const decoder = new ExecFrameDecoder();
  const websocket = openWebSocket(socket, head, {
    onMessage: (bytes) => {
      for (const frame of decoder.push(bytes)) frameHandler.receive(frame.type, frame.payload);
    },
    onClose: (reason) => frameHandler.handleClose(reason),
  });
  let sentBytes = 0;
  const send = (type: number, payload: Uint8Array): void => {
    const frame = encodeExecFrame(type, payload);
    sentBytes += frame.length;
    websocket.send(frame);
  };
  const write = (bytes: Uint8Array): void => {
    for (let offset = 0; offset < bytes.length; offset += CHUNK_BYTES)
      send(EXEC_FRAME.stdin, bytes.subarray(offset, offset + CHUNK_BYTES));
  };
  const end = (): void => send(EXEC_FRAME.stdin, new Uint8Array());
  return {
    write,
    writeAll: async (input) => {
      for await (const bytes of input) {
        write(bytes);
        if (!(await frameHandler.waitForAck(sentBytes - INPUT_WINDOW_BYTES))) return;
      }
      end();
    },
    end,
    resize: (columns, lines) => send(EXEC_FRAME.resize, encodeJson({ cols: columns, rows: lines })),
    setOutputPaused: (isPaused) => {
      if (isPaused) socket.pause();
      else socket.resume();
    },
    started: frameHandler.started.promise,
    onOutput: (receive) => frameHandler.onOutput(receive),
    exited: frameHandler.exited,
    close: () => websocket.close(),
  };
}

function encodeJson(value: unknown): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(value));
}

type OutputListener = (stream: "stdout" | "stderr", bytes: Uint8Array) => void;

/** Handles incoming frames: buffers output until a listener is set, and settles `exited`. */
class ExecFrameHandler {
  readonly exited: Promise<number>;
  #resolveExit: (code: number) => void = () => undefined;
  #rejectExit: (error: DavitError) => void = () => undefined;
  #listener: OutputListener | undefined;
  #buffered: Parameters<OutputListener>[] = [];
  readonly started = Promise.withResolvers<void>();
  readonly #errorPrefix: string;
  /** Undefined until the first `ack` frame. */
  #ackedBytes: number | undefined;
  #onAck: () => void = () => undefined;
  #isClosed = false;

  constructor(errorPrefix: string) {
    this.#errorPrefix = errorPrefix;
    this.exited = new Promise<number>((resolve, reject) => {
      this.#resolveExit = resolve;
      this.#rejectExit = reject;
    });
    // Avoid an unhandled rejection if the caller never awaits `exited`.
    this.exited.catch(() => undefined);
  }

  onOutput(receive: OutputListener): void {
    this.#listener = receive;
    for (const [stream, bytes] of this.#buffered.splice(0)) receive(stream, bytes);
  }

  /** Resolves when this many bytes are acknowledged. Returns false if the connection has closed. */
  async waitForAck(totalBytes: number): Promise<boolean> {
    while (!this.#isClosed && (this.#ackedBytes ?? Infinity) < totalBytes)
      await new Promise<void>((resolve) => (this.#onAck = resolve));
    return !this.#isClosed;
  }

  receive(type: number, payload: Uint8Array): void {
    if (type === EXEC_FRAME.stdout || type === EXEC_FRAME.stderr) {
      const stream = type === EXEC_FRAME.stdout ? "stdout" : "stderr";
      if (this.#listener === undefined) this.#buffered.push([stream, payload]);
      else this.#listener(stream, payload);
    } else if (type === EXEC_FRAME.ack) {
      this.#ackedBytes = Number(new TextDecoder().decode(payload));
      this.#onAck();
    } else if (type === EXEC_FRAME.started) {
      this.started.resolve();
    } else if (type === EXEC_FRAME.exit) {
      this.#resolveExit((JSON.parse(new TextDecoder().decode(payload)) as { readonly exitCode: number }).exitCode);
    } else if (type === EXEC_FRAME.error) {
      this.#rejectExit(
        new DavitError(
          "engine_failed",
          `${this.#errorPrefix}: ${(JSON.parse(new TextDecoder().decode(payload)) as { readonly message: string }).message}`,
        ),
      );
    }
  }

  /** Rejects `exited`, unless an exit or error frame has already settled it. */
  handleClose(reason: string): void {
    this.#isClosed = true;
    this.#onAck();
    this.#rejectExit(
      new DavitError(
        "unavailable",
        `the connection closed before the command finished${reason === "" ? "" : `: ${reason}`}`,
        {
          hint: "after `davit exec`, the command may still be running in its container. After `davit run`, davit stops the container",
        },
      ),
    );
  }
}
