// Implements HostShell over one SSH connection. quote.ts quotes every
// command line, and a sudo password is sent only on standard input.

import { constants } from "node:os";
import type { ClientChannel } from "ssh2";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { ExecOptions, ExecResult, HostShell } from "#ports/host-shell.ts";
import { quoteArgv, type RootAccess, rootArgv } from "../base/quote.ts";
import { formatTarget } from "../base/target.ts";
import type { Connection } from "../connection/connection.ts";

/** The default timeout, long enough for quick bootstrap commands. Installation steps set their own. */
export const EXEC_TIMEOUT_MS = 60_000;
const MAX_OUTPUT_BYTES = 1024 * 1024;
const SEND_CHUNK_BYTES = 256 * 1024;

export type ShellOptions = { readonly rootAccess: RootAccess; readonly sudoPassword?: string };

/** A shell on an open connection. `findRootAccess` determines its `rootAccess` option. */
export class SshHostShell implements HostShell {
  readonly target: string;
  readonly closed: Promise<string>;
  readonly #connection: Connection;
  readonly #options: ShellOptions;

  constructor(connection: Connection, options: ShellOptions) {
    this.#connection = connection;
    this.#options = options;
    this.target = formatTarget(connection.target);
    this.closed = connection.closed;
  }

  async exec(argv: readonly string[], options: ExecOptions = {}): Promise<ExecResult> {
    const access = options.root === true ? this.#options.rootAccess : "is-root";
    const input = bytesOf(options.stdin ?? "");
    const stdin =
      access === "sudo-password" ? Buffer.concat([bytesOf(`${this.#options.sudoPassword ?? ""}\n`), input]) : input;
    const description = `run ${argv[0] ?? ""} on ${this.target}`;
    return await runCommand(this.#connection, quoteArgv(rootArgv(access, argv)), stdin, description, options);
  }

  async close(): Promise<void> {
    this.#connection.close();
    await this.closed;
  }
}

/**
 * Converts the input to a Buffer. Binary input is not copied: one copy of the agent binary per host would exhaust the
 * memory of a small coordinator.
 */
function bytesOf(input: string | Uint8Array): Buffer {
  return typeof input === "string" ? Buffer.from(input) : Buffer.from(input.buffer, input.byteOffset, input.byteLength);
}

function runCommand(
  connection: Connection,
  command: string,
  stdin: Uint8Array,
  description: string,
  options: ExecOptions,
): Promise<ExecResult> {
  return new Promise((resolve, reject) => {
    const fail = (error: unknown): void => {
      void failureReason(connection, reasonOf(error)).then((reason) =>
        reject(new DavitError("ssh_failed", `${description}: ${reason}`, { cause: error })),
      );
    };
    try {
      // Listeners are attached synchronously in the callback, because the whole response of a quick command can arrive
      // in one packet.
      connection.client.exec(command, (error, channel) => {
        if (error) fail(error);
        else collectResult(channel, stdin, description, connection, options).then(resolve, reject);
      });
    } catch (error) {
      fail(error);
    }
  });
}

function collectResult(
  channel: ClientChannel,
  stdin: Uint8Array,
  description: string,
  connection: Connection,
  options: ExecOptions,
): Promise<ExecResult> {
  const timeoutMs = options.timeoutMs ?? EXEC_TIMEOUT_MS;
  return new Promise((resolve, reject) => {
    const stdout = new CappedText();
    const stderr = new CappedText();
    let exitCode: number | undefined;
    const timer = setTimeout(() => {
      channel.signal("KILL");
      channel.close();
      reject(new DavitError("timeout", `${description}: not finished after ${timeoutMs / 1000} s`));
    }, timeoutMs);
    for (const [stream, text] of [
      [channel, stdout],
      [channel.stderr, stderr],
    ] as const) {
      stream.on("data", (chunk: Buffer) => {
        const decoded = text.add(chunk);
        options.onOutput?.(decoded);
      });
    }
    channel.on("exit", (code: number | null, signal?: NodeJS.Signals) => {
      exitCode = code ?? 128 + (signal === undefined ? 0 : constants.signals[signal]);
    });
    // The write fails if the command exits before it has read its input. The exit code reports that failure.
    channel.on("error", () => undefined);
    channel.on("close", () => {
      clearTimeout(timer);
      if (exitCode !== undefined) return resolve({ exitCode, stdout: stdout.end(), stderr: stderr.end() });
      return void failureReason(connection, "the session ended without an exit code").then((reason) =>
        reject(new DavitError("ssh_failed", `${description}: ${reason}`)),
      );
    });
    const { onSent } = options;
    if (onSent === undefined) return void channel.end(stdin);
    sendInChunks(channel, stdin, onSent).catch((error: unknown) => {
      channel.close();
      reject(error);
    });
  });
}

/** Writes standard input in chunks, and waits for each write to finish. Rejects if `onSent` throws. */
async function sendInChunks(
  channel: ClientChannel,
  stdin: Uint8Array,
  onSent: NonNullable<ExecOptions["onSent"]>,
): Promise<void> {
  for (let start = 0; start < stdin.length; start += SEND_CHUNK_BYTES) {
    const chunk = stdin.subarray(start, start + SEND_CHUNK_BYTES);
    const isSent = await new Promise<boolean>((resolve) => channel.write(chunk, (error) => resolve(!error)));
    // The command has exited, and its exit code reports the failure.
    if (!isSent) return;
    onSent(start + chunk.length);
  }
  channel.end();
}

/** Returns the reason for a failed session. Prefers the connection's close reason, which is more specific. */
async function failureReason(connection: Connection, fallback: string): Promise<string> {
  const delayedFallback = new Promise<string>((resolve) => setImmediate(() => resolve(fallback)));
  return await Promise.race([connection.closed.then((reason) => `the connection ended: ${reason}`), delayedFallback]);
}

/** Collects text up to a size limit and discards the rest. */
class CappedText {
  readonly #decoder = new TextDecoder();
  #text = "";
  #bytes = 0;

  /** Appends a chunk and returns it decoded. */
  add(chunk: Uint8Array): string {
    const text = this.#decoder.decode(chunk, { stream: true });
    if (this.#bytes < MAX_OUTPUT_BYTES) this.#text += text;
    this.#bytes += chunk.length;
    return text;
  }

  end(): string {
    return this.#text.slice(0, MAX_OUTPUT_BYTES) + this.#decoder.decode();
  }
}
