// Opens the coordinator's streams to its nodes, on the connections of connection-pool.ts. They can be tunnelled through
// another node if a node does not respond directly. Edge nodes are always reached through a gateway. All connections use
// the cluster's key and the user `davit`, and accept only the host key that is stored for the node.

import type { Duplex } from "node:stream";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { invariant } from "#core/base/invariant.ts";
import type { Node } from "#core/model/records.ts";
import type { Clock } from "#ports/clock.ts";
import type { ExecResult, HostShell } from "#ports/host-shell.ts";
import type { AgentDialer, ControlStream } from "#ports/node-session.ts";
import { HTTP_SOCKET, CONTROL_SOCKET, PAIR_MEMBER_SOCKET, SSH_USER } from "../base/paths.ts";
import { formatAddress, type SshTarget } from "../base/target.ts";
import {
  TRANSFER_KEEP_ALIVE,
  connect,
  type Connection,
  type ConnectOptions,
  CONTROL_KEEP_ALIVE,
  type Hop,
  isHandshakeTimeout,
  type KeepAlive,
} from "../connection/connection.ts";
import type { DialPolicy } from "../connection/dial-policy.ts";
import { dialSocket, SocketUnreachableError } from "../connection/dial.ts";
import { wrapChannel } from "../connection/wrap-channel.ts";
import { SshHostShell } from "../shell/host-shell.ts";
import { BandwidthLimit } from "./bandwidth-limit.ts";
import { ConnectionPool, type Hold, type PooledConnection, type PoolKey, type Purpose } from "./connection-pool.ts";
import { openFrameStream } from "./frame-stream.ts";
import { type ConnectionPurpose, type EdgeRoute, edgeTimeoutsOf, type Gateway, GatewayLinks } from "./gateway-links.ts";
import { withFailure } from "./node-failures.ts";
import type { OwnNode } from "./own-node.ts";

/** The fields of a Node that are needed to connect. */
export type NodeTarget = Pick<Node, "id" | "name" | "address" | "hostKey" | "jump">;

/**
 * Timeout for the TCP connection. A node's lease lasts 6 s, and a failure must be detected early enough to retry
 * through another node.
 */
const CONNECT_TIMEOUT_MS = 3_000;
/**
 * Timeouts for the SSH login, and for opening a socket stream, which waits until sshd has set up the user's session.
 * Once a node has exceeded the `normal` timeout, it gets the `slow` timeout. Otherwise a small or overloaded host could
 * never connect, and each abandoned login would add to its load.
 */
const TIMEOUTS_MS: Timeouts = { normal: 5_000, slow: 30_000 };
const REVOKE_KEY_TIMEOUT_MS = 5_000;
/** An open connection that takes longer to answer may be broken, and a new login is then quicker. */
const REUSE_TIMEOUT_MS = 1_000;

type OpenStream = Hold & { readonly duplex: Duplex; readonly connection: Connection };

/**
 * A stream between the two members of a pair: the primary coordinator and its standby. `close` does not wait for the
 * other side, which may be dead.
 */
export type MemberStream = { readonly duplex: Duplex; readonly close: () => void };

type Timeouts = { readonly normal: number; readonly slow: number };

export type NodeLinksInput = {
  /** PEM text of the cluster's private key. */
  readonly privateKey: string;
  readonly dialPolicy: DialPolicy;
  /** A pool that others use too, and that its owner closes. */
  readonly pool?: ConnectionPool;
  readonly ownNode?: OwnNode;
  readonly handshakeTimeoutsMs?: Timeouts;
  readonly dialTimeoutsMs?: Timeouts;
  /** Without it, all nodes are dialled directly. */
  readonly edge?: {
    /** Returns undefined unless the node is an edge node. */
    readonly routeOf: (id: string) => EdgeRoute | undefined;
    readonly clock: Pick<Clock, "bootMs" | "sleep">;
  };
};

/** It does not reconnect by itself. Callers may retry as often as they like: the dial policy protects the host. */
export class NodeLinks implements AgentDialer<NodeTarget> {
  readonly #input: NodeLinksInput;
  readonly #pool: ConnectionPool;
  readonly #controlStreams = new Map<string, OpenStream>();
  readonly #usedMemberSlots = new Set<number>();
  /** The IDs of the nodes whose SSH login or socket stream has timed out before. */
  readonly #slowNodeIds = new Set<string>();
  readonly #gateways = new GatewayLinks((gateway, keepAlive) => this.#connect(gateway, keepAlive, undefined));
  readonly #bandwidthLimits = new Map<string, BandwidthLimit>();
  #isClosed = false;

  constructor(input: NodeLinksInput) {
    this.#input = input;
    this.#pool = input.pool ?? new ConnectionPool();
  }

  /** For an edge node, `via` must be a gateway. */
  async openControlStream(target: NodeTarget, via?: NodeTarget): Promise<ControlStream> {
    const ownNode = this.#asOwnNode(target);
    if (ownNode !== undefined) return openFrameStream(await ownNode.dial(CONTROL_SOCKET));
    const route = this.#edgeRouteOf(target);
    // The coordinator's own node reaches only what the coordinator reaches.
    const relay = via !== undefined && this.#asOwnNode(via) === undefined ? via : undefined;
    const stream = await (route === undefined
      ? this.#openStream(target, CONTROL_SOCKET, () =>
          this.#pool.get(keyOf(target, "control", relay), () => this.#connectVia(target, relay)),
        )
      : this.#openEdgeControl(target, route, via));
    this.#controlStreams.set(target.id, stream);
    return openFrameStream(stream.duplex, stream.closed, () => {
      if (this.#controlStreams.get(target.id) === stream) this.#controlStreams.delete(target.id);
      stream.release();
    });
  }

  /**
   * Opens a stream to the agent's HTTP socket over the node's bulk connection, connecting first if needed. Suitable as
   * `createConnection` for node:http.
   */
  async dialAgentHttp(target: NodeTarget): Promise<Duplex> {
    const stream = await (this.#asOwnNode(target)?.dial(HTTP_SOCKET) ?? this.#openBulkStream(target, HTTP_SOCKET));
    const { edge } = this.#input;
    if (edge?.routeOf(target.id) === undefined) return stream;
    const limit =
      this.#bandwidthLimits.get(target.id) ??
      new BandwidthLimit(edge.clock, () => edge.routeOf(target.id)?.bitsPerSecond);
    this.#bandwidthLimits.set(target.id, limit);
    return limit.wrap(stream);
  }

  /**
   * Opens a stream to the coordinator on a node, on a connection that has no other stream, so that a copy of the
   * database does not delay heartbeats. That connection is not tunnelled through another node.
   */
  async openMemberStream(target: NodeTarget): Promise<MemberStream> {
    let slot = 0;
    while (this.#usedMemberSlots.has(slot)) slot += 1;
    this.#usedMemberSlots.add(slot);
    const freeSlot = (): void => void this.#usedMemberSlots.delete(slot);
    try {
      const stream = await this.#openStream(target, PAIR_MEMBER_SOCKET, () =>
        this.#pool.get({ ...keyOf(target, "member"), slot }, () =>
          this.#connect(target, TRANSFER_KEEP_ALIVE, undefined),
        ),
      );
      const duplex = wrapChannel(stream.duplex).once("close", stream.release).once("close", freeSlot);
      return { duplex, close: () => void duplex.destroy() };
    } catch (error) {
      freeSlot();
      throw error;
    }
  }

  /** Like `openMemberStream`, but on the node's bulk connection. */
  async openBulkMemberStream(target: NodeTarget): Promise<MemberStream> {
    const duplex = await this.#openBulkStream(target, PAIR_MEMBER_SOCKET);
    duplex.on("error", () => duplex.destroy());
    return { duplex, close: () => void duplex.resume().destroy() };
  }

  /**
   * Returns a shell of the user `davit` on the bulk connection. The cluster's SSH key is restricted to a few commands,
   * such as the one that uninstalls davit.
   */
  async openShell(target: NodeTarget): Promise<HostShell> {
    const ownNode = this.#asOwnNode(target);
    if (ownNode !== undefined) return ownNode.shell;
    const { connection, hold } = await this.#bulkConnection(target);
    // A shell serves a removal, which ends with `closeNodeConnections`.
    hold();
    return new SshHostShell(connection, { rootAccess: "is-root" });
  }

  /** Keeps the last login of a join for a while, because the join may have used up the host's rate limit. */
  keepSpareConnection(id: string, connection: Connection): void {
    const { target: address, hostKey } = connection;
    this.#pool.keep(keyOf({ id, address, hostKey, jump: [] }, "spare"), connection);
  }

  /**
   * Logs in once and returns the host keys of the node and its jump hosts. A key with the fingerprint `newFingerprint`
   * is accepted in place of a stored host key.
   */
  async readHostKeys(target: NodeTarget, newFingerprint?: string): Promise<Pick<Node, "hostKey" | "jump">> {
    const route = this.#edgeRouteOf(target);
    const connection = await (route === undefined
      ? this.#connect(target, TRANSFER_KEEP_ALIVE, undefined, newFingerprint)
      : this.#connectToEdgeNode(target, route, "bulk", newFingerprint));
    connection.close();
    const jump = target.jump.map((hop, index) => ({
      ...hop,
      hostKey: connection.jumpConnections[index]?.hostKey ?? hop.hostKey,
    }));
    return { hostKey: connection.hostKey, jump };
  }

  /**
   * Removes the cluster's key from the last of these jump hosts. Logging in is enough: the host's `authorized_keys`
   * file has a forced command, which runs instead of `true` and removes the key.
   */
  async revokeKeyOnJumpHost(jump: Node["jump"]): Promise<ExecResult> {
    const [first, ...rest] = jump.map((hop) => this.#hopTo(hop, hop.hostKey));
    invariant(first !== undefined, "there is no jump host");
    const connection = await connect([first, ...rest], this.#connectOptions(TRANSFER_KEEP_ALIVE));
    try {
      return await new SshHostShell(connection, { rootAccess: "is-root" }).exec(["true"], {
        timeoutMs: REVOKE_KEY_TIMEOUT_MS,
      });
    } finally {
      connection.close();
    }
  }

  /** Closes the connections to a removed node. */
  closeNodeConnections(id: string): void {
    this.#controlStreams.get(id)?.connection.close();
    this.#closeBulk(id);
    this.#pool.close(id);
    this.#slowNodeIds.delete(id);
    this.#bandwidthLimits.delete(id);
    this.#gateways.forgetNode(id);
  }

  /** Resolves with false if the gateway's SSH server forbids TCP forwarding. */
  allowsForwarding(gateway: Gateway): Promise<boolean> {
    return this.#gateways.allowsForwarding(gateway);
  }

  /** Ends the connections through nodes that are no longer gateways, so that their edge nodes are dialled again. */
  keepGateways(gateways: readonly Gateway[]): void {
    this.#gateways.keepOnly(gateways);
  }

  /** Closes all connections and prevents new ones. In a shared pool, it closes only the bulk connections. */
  close(): void {
    this.#isClosed = true;
    for (const { release } of this.#controlStreams.values()) release();
    for (const id of this.#pool.nodeIds) {
      this.#closeBulk(id);
      if (this.#input.pool === undefined) this.#pool.close(id);
    }
    this.#gateways.keepOnly([]);
  }

  #asOwnNode({ id }: NodeTarget): OwnNode | undefined {
    const { ownNode } = this.#input;
    return !this.#isClosed && ownNode?.id() === id ? ownNode : undefined;
  }

  /** Opens a stream on a connection of the pool. If that connection turns out to be broken, it logs in again. */
  async #openStream(target: NodeTarget, path: string, get: () => Promise<PooledConnection>): Promise<OpenStream> {
    for (;;) {
      const { connection, isReused, hold, retire } = await get();
      try {
        const duplex = await this.#dial(connection, path, target, isReused ? REUSE_TIMEOUT_MS : undefined);
        return { duplex, connection, ...hold() };
      } catch (error) {
        if (error instanceof SocketUnreachableError) throw error;
        retire();
        if (!isReused) throw error;
      }
    }
  }

  async #openBulkStream(target: NodeTarget, path: string): Promise<Duplex> {
    const { connection, hold } = await this.#bulkConnection(target);
    return (await this.#dial(connection, path, target)).once("close", hold().release);
  }

  #closeBulk(id: string, kept?: PoolKey): void {
    const matches = ({ purpose, host, route }: PoolKey): boolean =>
      purpose === "bulk" && (host !== kept?.host || route !== kept.route);
    // Through a gateway, an orderly close would wait for a node that may never answer.
    this.#pool.close(id, matches, this.#input.edge?.routeOf(id) !== undefined);
  }

  /** A change of the node's address, host key or jump hosts replaces the connection. */
  #bulkConnection(target: NodeTarget): Promise<PooledConnection> {
    const key = keyOf(target, "bulk");
    this.#closeBulk(target.id, key);
    return this.#pool.get(key, () => this.#openBulk(target));
  }

  /**
   * Opens the bulk connection. If the node's control connection is tunnelled through another node, the bulk connection
   * uses the same tunnel, because a direct attempt would only time out.
   */
  async #openBulk(target: NodeTarget): Promise<Connection> {
    const route = this.#edgeRouteOf(target);
    if (route !== undefined) return await this.#connectToEdgeNode(target, route, "bulk");
    const through = this.#controlStreams.get(target.id)?.connection.relay;
    return await this.#connect(target, TRANSFER_KEEP_ALIVE, through);
  }

  #edgeRouteOf({ id }: NodeTarget): EdgeRoute | undefined {
    return this.#input.edge?.routeOf(id);
  }

  /** The connection ends with the stream, because its slow keep-alive would not show in time that it is broken. */
  async #openEdgeControl(target: NodeTarget, route: EdgeRoute, via: NodeTarget | undefined): Promise<OpenStream> {
    const gateways = route.gateways.filter(({ id }) => via === undefined || id === via.id);
    const connection = await this.#connectToEdgeNode(target, { ...route, gateways }, "control").catch(
      (error: unknown) => {
        // No gateway reaches the node, so its transfers should fail now instead of waiting.
        if (via === undefined) this.#closeBulk(target.id);
        throw error;
      },
    );
    try {
      const duplex = await this.#dial(connection, CONTROL_SOCKET, target);
      // The bulk connection of an edge node notices a reboot or a lost gateway only after minutes, so a new session
      // replaces it. The agent must answer first: a removal stops the agent, and still needs that connection.
      duplex.prependOnceListener("data", () => this.#closeBulk(target.id));
      return { duplex, connection, closed: connection.closed, release: () => connection.close() };
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  async #connectToEdgeNode(
    node: NodeTarget,
    route: EdgeRoute,
    purpose: ConnectionPurpose,
    newFingerprint?: string,
  ): Promise<Connection> {
    const login = { user: SSH_USER, host: route.meshAddress, port: node.address.port };
    const hop = this.#hopTo(login, node.hostKey, newFingerprint);
    try {
      return await this.#gateways.connect({ node, hop, route, purpose });
    } catch (error) {
      throw withFailure(error, []);
    }
  }

  async #connectVia(target: NodeTarget, via: NodeTarget | undefined): Promise<Connection> {
    if (via === undefined) return await this.#connect(target, CONTROL_KEEP_ALIVE, undefined);
    if (this.#edgeRouteOf(via) !== undefined)
      throw new DavitError("ssh_failed", `cannot connect to ${target.name} through ${via.name}: it is an edge node`);
    const through = this.#controlStreams.get(via.id) ?? (await this.#bulkConnection(via));
    return await this.#connect(target, CONTROL_KEEP_ALIVE, through.connection);
  }

  async #connect(
    target: NodeTarget,
    keepAlive: KeepAlive,
    relay: Connection | undefined,
    newFingerprint?: string,
  ): Promise<Connection> {
    if (this.#isClosed)
      throw new DavitError("unavailable", `cannot connect to ${target.name}: the coordinator is stopping`);
    // A tunnel through another node connects to the target directly, without the coordinator's jump hosts.
    const jump = relay === undefined ? target.jump : [];
    const [first, ...rest] = jump.map((hop) => this.#hopTo(hop, hop.hostKey, newFingerprint));
    const nodeHop = this.#hopTo({ user: SSH_USER, ...target.address }, target.hostKey, newFingerprint);
    try {
      return await connect(first === undefined ? [nodeHop] : [first, ...rest, nodeHop], {
        ...this.#connectOptions(keepAlive, this.#slowNodeIds.has(target.id)),
        ...(relay === undefined ? {} : { relay }),
      });
    } catch (error) {
      if (isHandshakeTimeout(error)) this.#slowNodeIds.add(target.id);
      throw withFailure(error, jump);
    }
  }

  #hopTo(target: SshTarget, hostKey: string, newFingerprint?: string): Hop {
    const credentials = { identities: [this.#input.privateKey] };
    return { target, credentials, hostKeyRule: { kind: "pinned", hostKey, newFingerprint } };
  }

  #connectOptions(keepAlive: KeepAlive, isSlowHost = false): ConnectOptions {
    const { dialPolicy, handshakeTimeoutsMs = TIMEOUTS_MS } = this.#input;
    return {
      dialPolicy,
      keepAlive,
      connectTimeoutMs: CONNECT_TIMEOUT_MS,
      handshakeTimeoutMs: isSlowHost ? handshakeTimeoutsMs.slow : handshakeTimeoutsMs.normal,
    };
  }

  async #dial(connection: Connection, path: string, target: NodeTarget, shortTimeoutMs?: number): Promise<Duplex> {
    const pendingStream = dialSocket(connection, path);
    const errorPrefix = `cannot reach the ${path === PAIR_MEMBER_SOCKET ? "coordinator on" : "agent of"} ${target.name}`;
    const { dialTimeoutsMs = TIMEOUTS_MS } = this.#input;
    const route = this.#edgeRouteOf(target);
    const directTimeoutMs = this.#slowNodeIds.has(target.id) ? dialTimeoutsMs.slow : dialTimeoutsMs.normal;
    const timeoutMs =
      shortTimeoutMs ?? (route === undefined ? directTimeoutMs : edgeTimeoutsOf(route.leaseMs).handshakeTimeoutMs);
    let timer: ReturnType<typeof setTimeout> | undefined;
    const timeout = new Promise<never>((_, reject) => {
      timer = setTimeout(() => {
        pendingStream.then(
          (lateStream) => lateStream.resume().destroy(),
          () => undefined,
        );
        if (shortTimeoutMs === undefined) this.#slowNodeIds.add(target.id);
        reject(new DavitError("ssh_failed", `${errorPrefix}: no answer within ${timeoutMs / 1000} s`));
      }, timeoutMs);
    });
    try {
      return await Promise.race([pendingStream, timeout]);
    } catch (error) {
      throw error instanceof DavitError
        ? error
        : new DavitError("ssh_failed", `${errorPrefix}: ${reasonOf(error)}`, {
            cause: error,
          });
    } finally {
      clearTimeout(timer);
    }
  }
}

function keyOf(
  { id, address, hostKey, jump }: Pick<NodeTarget, "address" | "hostKey" | "jump"> & { readonly id: string },
  purpose: Purpose,
  via?: NodeTarget,
): PoolKey {
  return { nodeId: id, host: `${formatAddress(address)} ${hostKey}`, route: via?.id ?? JSON.stringify(jump), purpose };
}
