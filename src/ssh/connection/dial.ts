// Opens a stream to a Unix socket on a host. Tries socket forwarding (direct-streamlocal@openssh.com) first, and falls
// back to running `davit agent dial` for an sshd that forbids it. OpenSSH reports "connect failed" both for forbidden
// forwarding and for an unreachable socket, so the error does not show whether the fallback is needed.

import type { Duplex, Writable } from "node:stream";
import type { ClientChannel } from "ssh2";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { Semaphore } from "#core/base/semaphore.ts";
import { AGENT_BINARY, HTTP_SOCKET, CONTROL_SOCKET, PAIR_MEMBER_SOCKET } from "../base/paths.ts";
import { quoteArgv } from "../base/quote.ts";
import { formatTarget } from "../base/target.ts";
import type { Connection } from "./connection.ts";
import { waitingForFreeSession } from "./session-limit.ts";
import { withSpareStreams } from "./spare-streams.ts";

/** The argument of `davit agent dial` for each socket. */
const DIAL_ARGUMENT_BY_SOCKET: Readonly<Record<string, string>> = {
  [CONTROL_SOCKET]: "control",
  [HTTP_SOCKET]: "http",
  [PAIR_MEMBER_SOCKET]: "member",
};

/**
 * Maximum number of `davit agent dial` sessions per connection. sshd's MaxSessions defaults to 10, and two sessions are
 * reserved for short commands. Forwarded streams do not count as sessions.
 */
const MAX_DIAL_SESSIONS = 8;
const sessionLimits = new WeakMap<Connection, Semaphore>();
/**
 * Connections on which socket forwarding has worked before. If forwarding fails on such a connection, the socket must
 * be unreachable, so the fallback is skipped.
 */
const connectionsWithWorkingForwarding = new WeakSet<Connection>();

const DIAL_GREETING = "davit-is-connected";
/** Without its own name in /etc/hosts, sudo waits for the DNS. */
const READY_TIMEOUT_MS = 60_000;

/** With this message, ssh2 fails the open requests of a connection that has closed. */
const CONNECTION_CLOSED = "No response from server";

/** Opens the stream. Rejects with `ssh_failed`, or with `too_many` if all sessions for the fallback are in use. */
export async function dialSocket(connection: Connection, path: string): Promise<Duplex> {
  try {
    const channel = await forwardTo(connection, path);
    connectionsWithWorkingForwarding.add(connection);
    return channel;
  } catch (error) {
    if (reasonOf(error) === CONNECTION_CLOSED) throw await connectionEndedError(connection);
    const name = DIAL_ARGUMENT_BY_SOCKET[path];
    if (name === undefined || connectionsWithWorkingForwarding.has(connection))
      throw socketUnreachableError(connection, path, reasonOf(error));
    return await dialByCommand(connection, path, name);
  }
}

/**
 * Returns a function that opens streams to any socket that the user may open, such as the coordinator's. If the server
 * does not forward, they pass through the davit on that host.
 */
export function socketDialer(connection: Connection, path: string): () => Promise<Duplex> {
  const command = quoteArgv([AGENT_BINARY, "agent", "dial", path, DIAL_GREETING]);
  const byCommand = waitingForFreeSession(() => execGreeted(connection, command, DIAL_GREETING));
  const open = (): Promise<Duplex> =>
    dialSocket(connection, path).catch((error: unknown) =>
      connectionsWithWorkingForwarding.has(connection)
        ? Promise.reject(error)
        : byCommand().catch(() => Promise.reject(error)),
    );
  // A spare stream is never a session, because sshd allows only a few of those.
  return withSpareStreams(open, () => forwardTo(connection, path));
}

/** Runs a command that relays a stream. Resolves once it has printed `greeting`, so nothing is sent to one that fails. */
export function execGreeted(connection: Connection, command: string, greeting: string): Promise<Duplex> {
  return new Promise((resolve, reject) => {
    execStream(connection, command, command, (channel) => {
      // An older davit quotes the greeting in its complaint about unknown arguments, but not at the end of a line.
      channel.stderr.on("data", (text: Buffer) => {
        if (text.includes(`${greeting}\n`)) resolve(channel);
      });
      channel.once("error", reject);
      channel.once("close", () => reject(new Error(`the key's command is not ${command}`)));
      // A channel does not close while it has unread output.
      channel.once("exit", (code: number | null) => {
        if (code === 0) channel.resume();
      });
    }).catch(reject);
  });
}

function forwardTo(connection: Connection, path: string): Promise<Duplex> {
  return new Promise((resolve, reject) => {
    connection.client.openssh_forwardOutStreamLocal(path, (error, channel) =>
      error ? reject(error) : resolve(channel),
    );
  });
}

async function dialByCommand(connection: Connection, path: string, name: string): Promise<Duplex> {
  const semaphore = sessionLimits.get(connection) ?? new Semaphore(MAX_DIAL_SESSIONS);
  sessionLimits.set(connection, semaphore);
  if (!semaphore.tryAcquire()) {
    throw new DavitError(
      "too_many",
      `cannot reach ${path} on ${formatTarget(connection.target)}: ${MAX_DIAL_SESSIONS} streams are already open`,
      {
        hint: "close some log streams or exec sessions of this node, or allow forwarding in its sshd (AllowStreamLocalForwarding)",
      },
    );
  }
  try {
    const channel = await execStream(connection, quoteArgv([AGENT_BINARY, "agent", "dial", name]), "davit agent dial");
    channel.once("close", () => semaphore.release());
    return channel;
  } catch (error) {
    semaphore.release();
    // This is no fault of the socket, so another connection may succeed.
    throw new DavitError(
      "ssh_failed",
      `cannot reach ${path} on ${formatTarget(connection.target)}: ${reasonOf(error)}`,
      {
        hint: "raise MaxSessions in its sshd, or allow forwarding there (AllowStreamLocalForwarding)",
        cause: error,
      },
    );
  }
}

/** Runs a command that relays a stream. If the command fails, the channel emits an error with the end of its stderr. */
export function execStream(
  connection: Connection,
  command: string,
  name: string,
  onOpen?: (channel: ClientChannel) => void,
): Promise<ClientChannel> {
  return new Promise((resolve, reject) => {
    connection.client.exec(command, (error, channel) => {
      if (error) return reject(error);
      let stderrTail = "";
      channel.stderr.on("data", (chunk: Buffer) => {
        stderrTail = (stderrTail + chunk.toString()).slice(-500);
      });
      // An `error` event without a listener would crash the process.
      channel.on("error", () => undefined);
      channel.on("exit", (code: number | null) => {
        if (code !== 0) channel.emit("error", new Error(`${name} ended with code ${code}: ${stderrTail.trim()}`));
      });
      // `onOpen` lets the caller attach listeners synchronously, because a program that fails at once can end before
      // the promise's callbacks run.
      onOpen?.(channel);
      return resolve(channel);
    });
  });
}

export type CommandStart = { readonly stdout: string; readonly stderr: string; readonly isReady: boolean };

/**
 * Starts a command that prints `readyOutput`, by default any line, and then waits for the end of its input, which comes
 * when the connection closes. Resolves when it is ready, or has ended before that.
 */
export function runUntilClosed(
  connection: Connection,
  argv: readonly string[],
  { readyOutput = /\n/, onOpen }: { readonly readyOutput?: RegExp; readonly onOpen?: (input: Writable) => void } = {},
): Promise<CommandStart> {
  const { promise, resolve, reject } = Promise.withResolvers<CommandStart>();
  const timer = setTimeout(() => reject(new Error(`no answer in ${READY_TIMEOUT_MS / 1_000} s`)), READY_TIMEOUT_MS);
  execStream(connection, quoteArgv(argv), argv[0] ?? "", (channel) => {
    let [stdout, stderr] = ["", ""];
    channel.on("data", (chunk: Buffer) => {
      stdout += chunk.toString();
      if (readyOutput.test(stdout)) resolve({ stdout, stderr, isReady: true });
    });
    channel.stderr.on("data", (chunk: Buffer) => void (stderr += chunk.toString()));
    channel.once("close", (code?: number | null) =>
      code === undefined ? reject(new Error("the connection has ended")) : resolve({ stdout, stderr, isReady: false }),
    );
    onOpen?.(channel);
  }).catch(reject);
  return promise.finally(() => clearTimeout(timer));
}

async function connectionEndedError({ target, closed }: Connection): Promise<DavitError> {
  return new DavitError("ssh_failed", `the SSH connection to ${formatTarget(target)} ended: ${await closed}`, {
    hint: "check that the host is up and not overloaded, then try again",
  });
}

/** The host has answered that it cannot open the socket. The connection itself works. */
export class SocketUnreachableError extends DavitError {}

function socketUnreachableError(connection: Connection, path: string, reason: string): DavitError {
  return new SocketUnreachableError(
    "ssh_failed",
    `cannot reach ${path} on ${formatTarget(connection.target)}: ${reason}`,
    {
      hint:
        path === PAIR_MEMBER_SOCKET
          ? "check that the coordinator is running there (`systemctl status davit`)"
          : "check that the agent is running there (`systemctl status davit-agent`)",
    },
  );
}
