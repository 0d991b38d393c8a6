// Opens an authenticated SSH connection with keep-alives, through jump hosts if needed. Verifies each host key before
// it logs in, and turns every failure into a clear error. host-shell.ts and node-links.ts use the connection.

import type { Duplex } from "node:stream";
import { Client, type Algorithms, type ServerHostKeyAlgorithm } from "ssh2";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { SshAddress } from "#core/model/records.ts";
import { ConnectError } from "../base/connect-error.ts";
import { type HostKeyRule, type SshTarget } from "../base/target.ts";
import { hostKeyLine, hostKeyError, hostKeyAlgorithms } from "../keys/host-keys.ts";
import { type Login, prepareAuthentication } from "./authentication.ts";
import type { DialPolicy } from "./dial-policy.ts";
import { openSocket } from "./tcp.ts";

/** A jump host or the final host. */
export type Hop = Login & {
  readonly hostKeyRule: HostKeyRule;
  /** Opens the stream to the host, in place of a TCP connection from this machine. */
  readonly openStream?: () => Promise<Duplex>;
};

/** A keep-alive is sent after `intervalMs` without any data from the host. */
export type KeepAlive = { readonly intervalMs: number; readonly maxMissed: number };
/**
 * The keep-alive for control connections, which carry heartbeats and must detect a dead peer within the node's lease
 * time. The interval is a little longer than that of heartbeats, so a working session needs no keep-alives. The
 * connection closes after 6.6 s of silence: 2.2 s until the first keep-alive, and 2.2 s for each of two unanswered ones.
 */
export const CONTROL_KEEP_ALIVE: KeepAlive = { intervalMs: 2_200, maxMissed: 2 };
/**
 * The keep-alive for bulk connections, which carry logs and uploads. It is more tolerant, because on a slow link a
 * keep-alive can be queued behind megabytes of data.
 */
export const TRANSFER_KEEP_ALIVE: KeepAlive = { intervalMs: 5_000, maxMissed: 6 };

export type ConnectOptions = {
  readonly dialPolicy: DialPolicy;
  /** True for a command's own login, which no loop repeats. It may fail with a `RateLimitError`. */
  readonly isForUser?: boolean;
  readonly keepAlive: KeepAlive;
  /** Timeout for the TCP connection only. */
  readonly connectTimeoutMs: number;
  /** Timeout for the SSH handshake and the login. */
  readonly handshakeTimeoutMs: number;
  /**
   * Tunnels through this connection instead of connecting from this machine. Used to reach a node through another node.
   */
  readonly relay?: Connection;
  /** Wraps the stream through `relay` or a jump host. */
  readonly wrapTunnel?: (channel: Duplex) => Duplex;
};

export type Connection = {
  readonly target: SshTarget;
  readonly client: Client;
  /** The accepted host key, as "type base64". */
  readonly hostKey: string;
  /** The connections to the jump hosts, in order. */
  readonly jumpConnections: readonly Connection[];
  /** Set if this connection is tunnelled through another node. It is the connection to that other node. */
  readonly relay?: Connection;
  /** Resolves with the reason when the connection has closed. */
  readonly closed: Promise<string>;
  close(): void;
};

/** Connects to the last hop, through the hops before it. Rejects with a DavitError `ssh_failed`. */
export async function connect(hops: readonly [Hop, ...Hop[]], options: ConnectOptions): Promise<Connection> {
  const openConnections: Connection[] = [];
  let previousConnection = options.relay;
  try {
    for (const hop of hops) {
      const through = previousConnection;
      const dial = { ...hop, through: through?.target, isForUser: options.isForUser === true };
      previousConnection = await options.dialPolicy.dial(dial, () => openHop(hop, through, openConnections, options));
      openConnections.push(previousConnection);
    }
  } catch (error) {
    for (const connection of openConnections.toReversed()) connection.close();
    throw error;
  }
  const finalConnection = openConnections.at(-1);
  if (finalConnection === undefined) throw new DavitError("invalid_input", "cannot connect: there is no host name");
  return finalConnection;
}

/** Returns the host key that an SSH server presents, without logging in. */
export async function readHostKey(address: SshAddress): Promise<string> {
  const sock = await openSocket({ user: "", ...address }, READ_HOST_KEY_TIMEOUT_MS);
  const client = new Client();
  try {
    return await new Promise<string>((resolve, reject) => {
      const hostVerifier = (blob: Buffer): boolean => (resolve(hostKeyLine(blob)), false);
      client.on("error", reject).once("close", () => reject(new Error("the host closed the connection")));
      client.connect({ sock, username: "none", readyTimeout: READ_HOST_KEY_TIMEOUT_MS, hostVerifier });
    });
  } finally {
    client.destroy();
  }
}

const READ_HOST_KEY_TIMEOUT_MS = 20_000;

async function openHop(
  hop: Hop,
  previousHop: Connection | undefined,
  jumpConnections: readonly Connection[],
  options: ConnectOptions,
): Promise<Connection> {
  const { target } = hop;
  const { wrapTunnel = (channel) => channel } = options;
  const socket =
    previousHop === undefined
      ? await (hop.openStream?.() ?? openSocket(target, options.connectTimeoutMs))
      : wrapTunnel(await forward(previousHop, target, options.connectTimeoutMs));
  try {
    return await options.dialPolicy.handshake(`${target.host}:${target.port}`, () =>
      handshake(hop, socket, [...jumpConnections], options),
    );
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

/** Makes any data from the host count as an answer to keep-alives. */
function postponeKeepAlivesOnData(client: Client, socket: Duplex): void {
  socket.on("data", keepAliveRestartOf(client));
}

/** ssh2 has no public way to restart their timer. */
function keepAliveRestartOf(client: Client): () => void {
  const { _resetKA: restartTimer } = client as Client & { readonly _resetKA: () => void };
  return restartTimer;
}

/** While sshd sets up a user's session, it answers no keep-alive. `work` must have a time limit of its own. */
export function withoutKeepAlives<Result>({ client }: Connection, work: Promise<Result>): Promise<Result> {
  const timer = setInterval(keepAliveRestartOf(client), TRANSFER_KEEP_ALIVE.intervalMs);
  return work.finally(() => clearInterval(timer));
}

/** Opens a TCP stream to `target` through the SSH connection `from`. */
export async function forward(from: Connection, target: SshTarget, timeoutMs: number): Promise<Duplex> {
  const pendingStream = new Promise<Duplex>((resolve, reject) => {
    from.client.forwardOut("127.0.0.1", 0, target.host, target.port, (error, channel) =>
      error ? reject(error) : resolve(channel),
    );
  });
  try {
    return await withTimeout(pendingStream, timeoutMs, (lateStream) => lateStream.destroy());
  } catch (error) {
    throw new ConnectError(target, describeSshError(reasonOf(error)), {
      through: from.target,
      hint: `check that ${target.host} port ${target.port} can be reached from ${from.target.host}, and that the sshd there allows forwarding (AllowTcpForwarding)`,
      cause: error,
    });
  }
}

/** Rejects after `timeoutMs`. A value that arrives later is passed to `discard`. */
async function withTimeout<Value>(
  promise: Promise<Value>,
  timeoutMs: number,
  discard: (value: Value) => void,
): Promise<Value> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const timeout = new Promise<never>((_, reject) => {
    timer = setTimeout(() => {
      promise.then(discard, () => undefined);
      reject(new Error(`no answer within ${timeoutMs / 1000} s`));
    }, timeoutMs);
  });
  try {
    return await Promise.race([promise, timeout]);
  } finally {
    clearTimeout(timer);
  }
}

/** Restricts the handshake to the types of the host keys that are already known, if there are any. */
function algorithmOptionsOf({ hostKeyRule, target }: Hop): { readonly algorithms?: Algorithms } {
  const algorithms = hostKeyAlgorithms(hostKeyRule, target);
  return algorithms === undefined ? {} : { algorithms: { serverHostKey: algorithms as ServerHostKeyAlgorithm[] } };
}

async function handshake(
  hop: Hop,
  socket: Duplex,
  jumpConnections: readonly Connection[],
  options: ConnectOptions,
): Promise<Connection> {
  const { target, hostKeyRule } = hop;
  const client = new Client();
  const authentication = await prepareAuthentication(client, hop, options.handshakeTimeoutMs);
  const algorithmOptions = algorithmOptionsOf(hop);
  return await new Promise((resolve, reject) => {
    let hostKey = "";
    let hostKeyFailure: DavitError | undefined;
    let lastError = "the host closed the connection";
    const closed = new Promise<string>((resolveClosed) => client.once("close", () => resolveClosed(lastError)));
    const fail = (error: Error): void =>
      reject(hostKeyFailure ?? authentication.explain(error) ?? handshakeError(target, error, options));
    client.on("error", (error: Error & { level?: string }) => {
      // After a key that did not sign, ssh2 goes on with the next one.
      if (error.level === "agent") return;
      lastError = describeSshError(error.message);
      fail(error);
      client.destroy();
    });
    // A tunnelled stream stays half-open until this side closes it too, and keep-alives no longer run on it.
    client.once("end", () => socket.destroy());
    client.once("close", () => {
      fail(new Error(lastError));
      for (const jumpHost of jumpConnections.toReversed()) jumpHost.close();
    });
    client.once("ready", () => postponeKeepAlivesOnData(client, socket));
    client.once("ready", () =>
      resolve({
        target,
        client,
        hostKey,
        jumpConnections,
        closed,
        close: () => client.end(),
        ...(options.relay === undefined ? {} : { relay: options.relay }),
      }),
    );
    client.connect({
      sock: socket,
      username: target.user,
      // Otherwise ssh2 judges by the server's name whether it forwards sockets.
      strictVendor: false,
      authHandler: authentication.handler,
      readyTimeout: options.handshakeTimeoutMs,
      keepaliveInterval: options.keepAlive.intervalMs,
      keepaliveCountMax: options.keepAlive.maxMissed,
      ...algorithmOptions,
      hostVerifier: (blob: Buffer) => {
        hostKeyFailure = hostKeyError(hostKeyRule, target, blob);
        hostKey = hostKeyLine(blob);
        return hostKeyFailure === undefined;
      },
    });
  });
}

function describeSshError(message: string): string {
  if (/keepalive timeout/i.test(message)) return "the host stopped answering";
  if (/ECONNRESET/.test(message)) return "the connection was reset by the host or by a device in between";
  return message.replace("(SSH) Channel open failure: ", "");
}

/** Whether a jump host has refused to forward the connection, because its configuration forbids that. */
export function isForwardingProhibited(error: unknown): boolean {
  const cause = error instanceof DavitError ? error.cause : undefined;
  return cause instanceof Error && "reason" in cause && cause.reason === ADMINISTRATIVELY_PROHIBITED;
}

/** The reason code of RFC 4254, 5.1. */
const ADMINISTRATIVELY_PROHIBITED = 1;

/** Whether a host accepted the TCP connection, but did not finish the SSH login in time. */
export function isHandshakeTimeout(error: unknown): boolean {
  return error instanceof DavitError && isReadyTimeout(error.cause);
}

/** Whether this is the error that ssh2 raises when its `readyTimeout` expires. */
function isReadyTimeout(error: unknown): boolean {
  return error instanceof Error && "level" in error && error.level === "client-timeout";
}

function handshakeError(target: SshTarget, error: Error, { handshakeTimeoutMs }: ConnectOptions): DavitError {
  if (isReadyTimeout(error)) {
    return new ConnectError(target, `the SSH login did not finish within ${handshakeTimeoutMs / 1000} s`, {
      hint: "check whether the host is overloaded, and see the log of its SSH server (`journalctl -u ssh`)",
      cause: error,
    });
  }
  if (/no matching host key/i.test(error.message)) {
    return new ConnectError(target, "the host no longer has a host key of the known type", {
      kind: "host_key_changed",
      hint: "the host was installed again, or another host answers at this address. If you know why, remove the old key (`ssh-keygen -R`)",
      cause: error,
    });
  }
  return new ConnectError(target, describeSshError(error.message), {
    hint: "see the log of the SSH server on the host (`journalctl -u ssh`). If it limits parallel logins (MaxStartups), try again",
    cause: error,
  });
}
