// Opens SSH connections to edge nodes. An edge node is behind NAT, so a gateway serves as jump host to the node's mesh
// address. The login is end to end, with the node's own host key. All edge nodes share two connections to each gateway:
// one for control connections and one for bulk connections, so that uploads do not delay heartbeats.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { Node } from "#core/model/records.ts";
import { ConnectError } from "../base/connect-error.ts";
import {
  connect,
  type Connection,
  forward,
  type Hop,
  isForwardingProhibited,
  type KeepAlive,
} from "../connection/connection.ts";
import { DialPolicy } from "../connection/dial-policy.ts";
import { wrapChannel } from "../connection/wrap-channel.ts";

export type Gateway = Pick<Node, "id" | "name" | "address" | "hostKey" | "jump">;

/** How to reach one edge node. */
export type EdgeRoute = {
  readonly meshAddress: string;
  readonly gateways: readonly Gateway[];
  readonly leaseMs: number;
  readonly bitsPerSecond?: number | undefined;
};

export type ConnectionPurpose = "control" | "bulk";

export type EdgeDial = {
  readonly node: Pick<Node, "id" | "name">;
  readonly hop: Hop;
  readonly route: EdgeRoute;
  readonly purpose: ConnectionPurpose;
};

export const FORWARDING_HINT =
  "set AllowTcpForwarding yes for the user davit in the gateway's /etc/ssh/sshd_config, then reload its SSH server";

/** Detects a dead gateway within 12 s, which leaves time to reach its edge nodes through another one. */
const GATEWAY_KEEP_ALIVE: Readonly<Record<ConnectionPurpose, KeepAlive>> = {
  control: { intervalMs: 3_000, maxMissed: 3 },
  bulk: { intervalMs: 10_000, maxMissed: 5 },
};
/** sshd ends a login after two minutes (LoginGraceTime), so a longer timeout would gain nothing. */
const MAX_LOGIN_TIMEOUT_MS = 120_000;
const CONNECT_TIMEOUT_MS = { min: 5_000, max: 30_000 } as const;

/** Returns the timeouts for an edge node. With the default lease, they are 10 s to connect and 30 s to log in. */
export function edgeTimeoutsOf(leaseMs: number): {
  readonly connectTimeoutMs: number;
  readonly handshakeTimeoutMs: number;
} {
  return {
    connectTimeoutMs: Math.min(CONNECT_TIMEOUT_MS.max, Math.max(CONNECT_TIMEOUT_MS.min, Math.round(leaseMs / 6))),
    handshakeTimeoutMs: Math.min(MAX_LOGIN_TIMEOUT_MS, Math.round(leaseMs / 2)),
  };
}

/**
 * Returns the keep-alive for an edge node. A control connection survives an outage of a whole lease. A bulk connection
 * is far more tolerant, because its keep-alives wait behind uploads. Each keep-alive costs about 450 bytes on the
 * node's link, so with the default lease both together cost 1.6 MB a day.
 */
export function edgeKeepAliveOf(leaseMs: number, purpose: ConnectionPurpose): KeepAlive {
  return purpose === "control" ? { intervalMs: leaseMs / 2, maxMissed: 2 } : { intervalMs: leaseMs * 2, maxMissed: 4 };
}

type SharedConnection = {
  readonly gatewayId: string;
  readonly pendingConnection: Promise<Connection>;
  readonly tunnels: Set<Connection>;
};

export class GatewayLinks {
  readonly #connectToGateway: (gateway: Gateway, keepAlive: KeepAlive) => Promise<Connection>;
  readonly #sharedConnections = new Map<string, SharedConnection>();
  /** For each edge node, the gateway through which it was reached last. */
  readonly #lastGatewayIds = new Map<string, string>();
  /** Edge nodes have limits of their own, so that their slow logins never delay those of other nodes. */
  readonly #dialPolicy = new DialPolicy();

  constructor(connectToGateway: (gateway: Gateway, keepAlive: KeepAlive) => Promise<Connection>) {
    this.#connectToGateway = connectToGateway;
  }

  /** Tries each gateway, beginning with the one that worked last. The error has the reason for each gateway. */
  async connect(dial: EdgeDial): Promise<Connection> {
    const { node, route } = dial;
    const isLast = ({ id }: Gateway): number => Number(id === this.#lastGatewayIds.get(node.id));
    const reasons: string[] = [];
    for (const gateway of route.gateways.toSorted((a, b) => isLast(b) - isLast(a))) {
      try {
        const connection = await this.#connectThrough(gateway, dial);
        this.#lastGatewayIds.set(node.id, gateway.id);
        return connection;
      } catch (error) {
        // The node itself has answered, so another gateway would get the same answer.
        if (error instanceof DavitError && error.kind !== undefined) throw error;
        reasons.push(`through ${gateway.name}: ${describeFailure(error)}`);
      }
    }
    const reason = reasons.join("; ") || "the cluster has no gateway. Run `davit node update NODE --gateway HOST`";
    throw new DavitError("ssh_failed", `cannot reach ${node.name} ${reasons.length === 0 ? "because " : ""}${reason}`);
  }

  /** Resolves with false if the gateway's SSH server forbids TCP forwarding. The test leads to the gateway itself. */
  async allowsForwarding(gateway: Gateway): Promise<boolean> {
    const connection = await this.#connectToGateway(gateway, GATEWAY_KEEP_ALIVE.control);
    try {
      await forward(connection, { ...connection.target, host: "127.0.0.1" }, CONNECT_TIMEOUT_MS.min);
      return true;
    } catch (error) {
      return !isForwardingProhibited(error);
    } finally {
      connection.close();
    }
  }

  /** Closes the connections to all gateways that are not in the list, and with them those to their edge nodes. */
  keepOnly(gateways: readonly Gateway[]): void {
    for (const [key, { gatewayId, pendingConnection }] of this.#sharedConnections) {
      if (gateways.some(({ id }) => id === gatewayId)) continue;
      this.#sharedConnections.delete(key);
      pendingConnection.then((connection) => connection.client.destroy()).catch(() => undefined);
    }
  }

  forgetNode(id: string): void {
    this.#lastGatewayIds.delete(id);
  }

  async #connectThrough(gateway: Gateway, { hop, route, purpose }: EdgeDial): Promise<Connection> {
    const { pendingConnection, tunnels } = this.#sharedConnection(gateway, purpose);
    const relay = await pendingConnection.catch((cause: unknown) => {
      throw new DavitError("ssh_failed", `the gateway is not available: ${reasonOf(cause)}`, { cause });
    });
    const connection = await connect([hop], {
      dialPolicy: this.#dialPolicy,
      keepAlive: edgeKeepAliveOf(route.leaseMs, purpose),
      ...edgeTimeoutsOf(route.leaseMs),
      relay,
      wrapTunnel: wrapChannel,
    }).catch((error: unknown) => {
      // sshd reads its configuration at the login, so only a new connection can profit from a correction.
      if (isForwardingProhibited(error) && tunnels.size === 0) relay.close();
      throw error;
    });
    tunnels.add(connection);
    void connection.closed.then(() => tunnels.delete(connection));
    return connection;
  }

  #sharedConnection(gateway: Gateway, purpose: ConnectionPurpose): SharedConnection {
    const key = JSON.stringify([gateway.id, purpose, gateway.address, gateway.hostKey, gateway.jump]);
    const cached = this.#sharedConnections.get(key);
    if (cached !== undefined) return cached;
    const pendingConnection = this.#connectToGateway(gateway, GATEWAY_KEEP_ALIVE[purpose]);
    const shared: SharedConnection = { gatewayId: gateway.id, pendingConnection, tunnels: new Set() };
    this.#sharedConnections.set(key, shared);
    const evict = (): void => {
      if (this.#sharedConnections.get(key) === shared) this.#sharedConnections.delete(key);
      for (const tunnel of shared.tunnels) tunnel.client.destroy();
    };
    pendingConnection.then((connection) => connection.closed.then(evict), evict);
    return shared;
  }
}

/** The remedy is part of the text, because a node's status has no field for a hint. */
function describeFailure(error: unknown): string {
  if (isForwardingProhibited(error)) return `its SSH server does not forward TCP: ${FORWARDING_HINT}`;
  return error instanceof ConnectError ? error.reason : reasonOf(error);
}
