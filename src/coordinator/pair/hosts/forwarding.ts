// Lets clients use the standby coordinator as if it were the primary. The standby accepts connections on its Unix
// socket and its TCP port, and passes their bytes to the primary. Streaming therefore works, and so do clients of every
// release. Connections from the Unix socket (origin "owner") and from TCP use separate tunnels to different listeners,
// so a TCP client gets only its token's permissions. Without a primary, the standby answers 503.

import { STATUS_CODES } from "node:http";
import { connect, type Socket } from "node:net";
import type { Duplex } from "node:stream";
import { problemOf } from "#api/server/errors.ts";
import type { StandbyView } from "#contract/cluster/standby.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { waitingHint } from "#core/pair/status.ts";
import { Tunnel } from "#core/protocol/tunnel.ts";
import type { Clock } from "#ports/clock.ts";
import {
  type RequestOrigin,
  listen,
  type Listener,
  listenOnPrivateSocket,
  type MemberDialer,
  readJsonLine,
  writeJsonLine,
} from "./member-socket.ts";

/** How often the standby checks whether the primary is gone. If so, the standby ends the forwarded connections. */
const CHECK_INTERVAL_MS = 250;
/** A refused connection is closed after this time, even if the client has sent no request. */
const REFUSAL_TIMEOUT_MS = 5_000;

export type ForwarderInput = {
  readonly socketPath: string;
  readonly listenAddress: { readonly host: string; readonly port: number } | undefined;
  readonly clock: Pick<Clock, "after">;
  readonly dial: MemberDialer;
  /** Whether this standby has recently received a message from a primary. */
  readonly hasPrimary: () => boolean;
  readonly view: () => StandbyView;
};

/** Starts to listen. Throws `unavailable` if the socket or port cannot be bound. */
export async function startForwarding(input: ForwarderInput): Promise<Listener> {
  const tunnels = new Map<RequestOrigin, PendingTunnel>();
  const tunnelFor = (origin: RequestOrigin): Promise<Tunnel> => {
    const pending = tunnels.get(origin) ?? openTunnel(input.dial, origin, () => tunnels.delete(origin));
    tunnels.set(origin, pending);
    return pending.tunnel;
  };
  const accept = (origin: RequestOrigin) => (socket: Socket) => {
    if (!input.hasPrimary()) return refuse(input, socket, origin);
    return void tunnelFor(origin).then(
      (tunnel) => (socket.destroyed ? undefined : tunnel.forward(socket)),
      (error: unknown) => refuse(input, socket, origin, reasonOf(error)),
    );
  };
  const closeTunnels = (): void => {
    for (const { close } of tunnels.values()) close();
  };
  const listeners = [await listenOnPrivateSocket(input.socketPath, undefined, accept("owner"))];
  if (input.listenAddress !== undefined) listeners.push(await listen(input.listenAddress, accept("network")));
  const checkPrimary = (): void => {
    if (!input.hasPrimary()) closeTunnels();
    timer = input.clock.after(CHECK_INTERVAL_MS, checkPrimary);
  };
  let timer = input.clock.after(CHECK_INTERVAL_MS, checkPrimary);
  return {
    close: () => {
      timer.cancel();
      closeTunnels();
      for (const listener of listeners) listener.close();
    },
  };
}

type PendingTunnel = { readonly tunnel: Promise<Tunnel>; readonly close: () => void };

/** `onClosed` is called once, when the tunnel has failed, has ended or was closed. */
function openTunnel(dial: MemberDialer, origin: RequestOrigin, onClosed: () => void): PendingTunnel {
  const { promise, resolve, reject } = Promise.withResolvers<Tunnel>();
  const closing = Promise.withResolvers<void>();
  void closing.promise.then(onClosed);
  const close = (error: unknown = new Error("the primary does not answer")): void => {
    reject(error);
    closing.resolve();
  };
  const run = async (): Promise<void> => {
    const stream = await dial({ service: "api", audience: origin });
    void closing.promise.then(stream.close);
    await readJsonLine(stream.duplex);
    const tunnel = new Tunnel(stream.duplex);
    stream.duplex.resume();
    void closing.promise.then(() => tunnel.close());
    resolve(tunnel);
    await tunnel.closed;
  };
  run().then(() => close(), close);
  return { tunnel: promise, close: () => close() };
}

/** Runs on the primary. Passes each connection that the standby forwards to the API's listener at `socketPath`. */
export function serveForwarded(stream: Duplex, socketPath: string): Tunnel {
  writeJsonLine(stream, { isReady: true });
  const tunnel = new Tunnel(stream, () => connect(socketPath));
  stream.resume();
  return tunnel;
}

/**
 * Answers one request while there is no primary. Only clients of the Unix socket get the reason, because the standby
 * cannot check tokens.
 */
function refuse({ view, clock }: ForwarderInput, socket: Socket, origin: RequestOrigin, cause?: string): void {
  const timer = clock.after(REFUSAL_TIMEOUT_MS, () => socket.destroy());
  socket.once("close", () => timer.cancel());
  socket.once("data", (head: Buffer) => {
    if (origin !== "owner")
      return respondUnavailable(
        socket,
        "no primary coordinator answers",
        "run `sudo davit standby ls` on this machine",
      );
    const current = view();
    const problem = current.problem ?? { kind: "forwarding", message: cause ?? "the primary is starting" };
    if (/^GET \/v1\/standby[ ?]/.test(head.toString("latin1", 0, 32)))
      return send(socket, 200, "application/json", { ...current, state: "waiting", problem });
    // The problem's texts may say "this machine", but the client may be on another one. So name the standby's node.
    const self = current.answeredBy ?? "the standby";
    const other = (self === current.primary ? current.standby : current.primary) ?? "the other member";
    const hint = waitingHint(problem, self, other);
    return respondUnavailable(socket, `no primary coordinator answers. ${self} says: ${problem.message}`, hint);
  });
  socket.resume();
}

function respondUnavailable(
  socket: Socket,
  message: string,
  hint = "try again; `davit standby ls` shows both coordinators",
): void {
  send(
    socket,
    503,
    "application/problem+json",
    problemOf(new DavitError("unavailable", message, { kind: "no_primary", hint })),
  );
}

function send(socket: Socket, status: number, type: string, value: object): void {
  const body = JSON.stringify(value);
  const headers = [
    `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ""}`,
    `content-type: ${type}`,
    `content-length: ${Buffer.byteLength(body)}`,
    "cache-control: no-store",
    "connection: close",
    ...(status === 503 ? ["retry-after: 1"] : []),
  ];
  socket.end([...headers, "", body].join("\r\n"));
}
