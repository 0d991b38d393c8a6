// Manages the coordinator's SSH connections to its nodes: one control connection per session, and one bulk connection
// for everything else. Both can be tunnelled through another node if a node does not respond directly. Edge nodes are
// always reached through a gateway. All connections use the cluster's key and the user `davit`, and accept only the
// host key that is stored for the node.

import type { Duplex } from "node:stream";
import { DavitError, NodeConnectionError, reasonOf } from "../core/model/errors.ts";
import type { Node } from "../core/model/records.ts";
import type { ExecResult, HostShell } from "../ports/host-shell.ts";
import type { AgentDialer, ControlStream } from "../ports/node-session.ts";
import { ConnectError } from "./connect-error.ts";
import {
  TRANSFER_KEEP_ALIVE,
  connect,
  type Connection,
  type ConnectOptions,
  CONTROL_KEEP_ALIVE,
  type Hop,
  isHandshakeTimeout,
  type KeepAlive,
} from "./connection.ts";
import { dialSocket } from "./dial.ts";
import { BandwidthLimit } from "./bandwidth-limit.ts";
import type { Clock } from "../ports/clock.ts";
import { type ConnectionPurpose, type EdgeRoute, edgeTimeoutsOf, type Gateway, GatewayLinks } from "./gateway-links.ts";
import { openFrameStream } from "./frame-stream.ts";
import type { HandshakeLimits } from "./handshake-limits.ts";
import { SshHostShell } from "./host-shell.ts";
import { HTTP_SOCKET, CONTROL_SOCKET, PAIR_MEMBER_SOCKET, SSH_USER } from "./paths.ts";
import { invariant } from "../core/model/invariant.ts";
import { formatTarget, type SshTarget } from "./target.ts";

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

/** `connectionKey` combines the address, host key and jump hosts. A change to any of them replaces the connection. */
type BulkConnection = { readonly connectionKey: string; readonly pendingConnection: Promise<Connection> };

/**
 * A stream between the two members of a pair: the primary coordinator and its standby. `close` does not wait for the
 * other side, which may be dead.
 */
export type MemberStream = { readonly duplex: Duplex; readonly close: () => void };

type Timeouts = { readonly normal: number; readonly slow: number };

export type NodeLinksInput = {
  /** PEM text of the cluster's private key. */
  readonly privateKey: string;
  readonly handshakeLimits: HandshakeLimits;
  readonly handshakeTimeoutsMs?: Timeouts;
  readonly dialTimeoutsMs?: Timeouts;
  /** Without it, all nodes are dialled directly. */
  readonly edge?: {
    /** Returns undefined unless the node is an edge node. */
    readonly routeOf: (id: string) => EdgeRoute | undefined;
    readonly clock: Pick<Clock, "bootMs" | "sleep">;
  };
};

/** Opens and caches connections to nodes. It does not reconnect automatically: callers retry with their own backoff. */
export class NodeLinks implements AgentDialer<NodeTarget> {
  readonly #input: NodeLinksInput;
  readonly #bulkConnections = new Map<string, BulkConnection>();
  readonly #controlConnections = new Map<string, Connection>();
  readonly #memberConnections = new Set<Connection>();
  /** The IDs of the nodes whose SSH login or socket stream has timed out before. */
  readonly #slowNodeIds = new Set<string>();
  readonly #gateways = new GatewayLinks((gateway, keepAlive) => this.#connect(gateway, keepAlive, undefined));
  readonly #bandwidthLimits = new Map<string, BandwidthLimit>();
  #isClosed = false;

  constructor(input: NodeLinksInput) {
    this.#input = input;
  }

  /**
   * Opens a control stream on a dedicated connection. Closing the stream closes the connection, and vice versa. For an
   * edge node, `via` must be a gateway.
   */
  async openControlStream(target: NodeTarget, via?: NodeTarget): Promise<ControlStream> {
    const connection = await this.#openControl(target, via);
    try {
      const duplex = await this.#dial(connection, CONTROL_SOCKET, target);
      // The bulk connection of an edge node notices a reboot or a lost gateway only after minutes, so a new session
      // replaces it. The agent must answer first: a removal stops the agent, and still needs that connection.
      if (this.#edgeRouteOf(target) !== undefined) duplex.prependOnceListener("data", () => this.#closeBulk(target.id));
      this.#controlConnections.set(target.id, connection);
      void this.#removeControlOnClose(target.id, connection);
      return openFrameStream(duplex, connection.closed, () => connection.close());
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  /**
   * Opens a stream to the agent's HTTP socket over the node's bulk connection, connecting first if needed. Suitable as
   * `createConnection` for node:http.
   */
  async dialAgentHttp(target: NodeTarget): Promise<Duplex> {
    const connection = await this.#bulkConnection(target);
    const stream = await this.#dial(connection, HTTP_SOCKET, target);
    const { edge } = this.#input;
    if (edge?.routeOf(target.id) === undefined) return stream;
    const limit =
      this.#bandwidthLimits.get(target.id) ??
      new BandwidthLimit(edge.clock, () => edge.routeOf(target.id)?.bitsPerSecond);
    this.#bandwidthLimits.set(target.id, limit);
    return limit.wrap(stream);
  }

  /**
   * Opens a stream to the coordinator on a node, on a dedicated connection, so that no other stream delays it. The
   * connection is never tunnelled through another node.
   */
  async openMemberStream(target: NodeTarget): Promise<MemberStream> {
    const connection = await this.#connect(target, TRANSFER_KEEP_ALIVE, undefined);
    this.#memberConnections.add(connection);
    void connection.closed.then(() => this.#memberConnections.delete(connection));
    try {
      const duplex = await this.#dial(connection, PAIR_MEMBER_SOCKET, target);
      duplex.on("error", () => connection.close()).once("close", () => connection.close());
      return { duplex, close: () => connection.client.destroy() };
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  /** Like `openMemberStream`, but on the node's bulk connection, which saves a login. */
  async openBulkMemberStream(target: NodeTarget): Promise<MemberStream> {
    const duplex = await this.#dial(await this.#bulkConnection(target), PAIR_MEMBER_SOCKET, target);
    duplex.on("error", () => duplex.destroy());
    return { duplex, close: () => void duplex.resume().destroy() };
  }

  /**
   * Returns a shell of the user `davit` on the bulk connection. The cluster's SSH key is restricted to a few commands,
   * such as the one that uninstalls davit.
   */
  async openShell(target: NodeTarget): Promise<HostShell> {
    return new SshHostShell(await this.#bulkConnection(target), { rootAccess: "is-root" });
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
    this.#controlConnections.get(id)?.close();
    this.#closeBulk(id);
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

  /** Closes all connections and prevents new ones. */
  close(): void {
    this.#isClosed = true;
    for (const connection of [...this.#controlConnections.values(), ...this.#memberConnections]) connection.close();
    for (const id of this.#bulkConnections.keys()) this.#closeBulk(id);
    this.#gateways.keepOnly([]);
  }

  async #removeControlOnClose(id: string, connection: Connection): Promise<void> {
    await connection.closed;
    if (this.#controlConnections.get(id) === connection) this.#controlConnections.delete(id);
  }

  #closeBulk(id: string): void {
    const entry = this.#bulkConnections.get(id);
    this.#bulkConnections.delete(id);
    // Through a gateway, an orderly close would wait for a node that may never answer.
    const isEdgeNode = this.#input.edge?.routeOf(id) !== undefined;
    entry?.pendingConnection.then(
      (connection) => (isEdgeNode ? connection.client.destroy() : connection.close()),
      () => undefined,
    );
  }

  async #bulkConnection(target: NodeTarget): Promise<Connection> {
    const connectionKey = JSON.stringify([target.address, target.hostKey, target.jump]);
    const cached = this.#bulkConnections.get(target.id);
    if (cached?.connectionKey === connectionKey) return await cached.pendingConnection;
    this.#closeBulk(target.id);
    const pendingConnection = this.#openBulk(target);
    const entry: BulkConnection = { connectionKey, pendingConnection };
    this.#bulkConnections.set(target.id, entry);
    const evict = (): void => {
      if (this.#bulkConnections.get(target.id) === entry) this.#bulkConnections.delete(target.id);
    };
    pendingConnection.then((connection) => connection.closed.then(evict), evict);
    return await pendingConnection;
  }

  /**
   * Opens the bulk connection. If the node's control connection is tunnelled through another node, the bulk connection
   * uses the same tunnel, because a direct attempt would only time out.
   */
  async #openBulk(target: NodeTarget): Promise<Connection> {
    const route = this.#edgeRouteOf(target);
    if (route !== undefined) return await this.#connectToEdgeNode(target, route, "bulk");
    const through = this.#controlConnections.get(target.id)?.relay;
    return await this.#connect(target, TRANSFER_KEEP_ALIVE, through);
  }

  #edgeRouteOf({ id }: NodeTarget): EdgeRoute | undefined {
    return this.#input.edge?.routeOf(id);
  }

  async #openControl(target: NodeTarget, via: NodeTarget | undefined): Promise<Connection> {
    const route = this.#edgeRouteOf(target);
    if (route === undefined) return await this.#connectVia(target, CONTROL_KEEP_ALIVE, via);
    const gateways = route.gateways.filter(({ id }) => via === undefined || id === via.id);
    try {
      return await this.#connectToEdgeNode(target, { ...route, gateways }, "control");
    } catch (error) {
      // No gateway reaches the node, so its transfers should fail now instead of waiting.
      if (via === undefined) this.#closeBulk(target.id);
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

  async #connectVia(target: NodeTarget, keepAlive: KeepAlive, via: NodeTarget | undefined): Promise<Connection> {
    if (via === undefined) return await this.#connect(target, keepAlive, undefined);
    if (this.#edgeRouteOf(via) !== undefined)
      throw new DavitError("ssh_failed", `cannot connect to ${target.name} through ${via.name}: it is an edge node`);
    const through = this.#controlConnections.get(via.id) ?? (await this.#bulkConnection(via));
    return await this.#connect(target, keepAlive, through);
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
    const { handshakeLimits, handshakeTimeoutsMs = TIMEOUTS_MS } = this.#input;
    return {
      handshakeLimits,
      keepAlive,
      connectTimeoutMs: CONNECT_TIMEOUT_MS,
      handshakeTimeoutMs: isSlowHost ? handshakeTimeoutsMs.slow : handshakeTimeoutsMs.normal,
    };
  }

  async #dial(connection: Connection, path: string, target: NodeTarget): Promise<Duplex> {
    const pendingStream = dialSocket(connection, path);
    const errorPrefix = `cannot reach the ${path === PAIR_MEMBER_SOCKET ? "coordinator on" : "agent of"} ${target.name}`;
    const { dialTimeoutsMs = TIMEOUTS_MS } = this.#input;
    const route = this.#edgeRouteOf(target);
    const directTimeoutMs = this.#slowNodeIds.has(target.id) ? dialTimeoutsMs.slow : dialTimeoutsMs.normal;
    const timeoutMs = route === undefined ? directTimeoutMs : edgeTimeoutsOf(route.leaseMs).handshakeTimeoutMs;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const timeout = new Promise<never>((_, reject) => {
      timer = setTimeout(() => {
        pendingStream.then(
          (lateStream) => lateStream.destroy(),
          () => undefined,
        );
        this.#slowNodeIds.add(target.id);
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

/**
 * Adds the failure by which `davit status` chooses its remedy. The message says if the host is a jump host. Otherwise
 * users would mistake its address for the node's.
 */
function withFailure(error: unknown, jump: readonly SshTarget[]): unknown {
  if (!(error instanceof ConnectError)) return error;
  const { kind, target, reason, hint, fingerprint = "FINGERPRINT" } = error;
  const isJumpHost = jump.some((hop) => formatTarget(hop) === target);
  const message = isJumpHost ? `cannot connect to the jump host ${target}: ${reason}` : error.message;
  if (kind === "host_key_changed")
    return new NodeConnectionError(message, { kind, fingerprint, ...(isJumpHost && { isJumpHost }) }, error);
  return isJumpHost ? new NodeConnectionError(message, { kind: "jump_host_unreachable" }, error, hint) : error;
}
