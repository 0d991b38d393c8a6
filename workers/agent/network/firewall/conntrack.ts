// Reads and edits the kernel's connection tracking table with the `conntrack` program. This module counts the open
// connections to a container and deletes the entries of removed containers. A container that still exists but gets no
// new connections is a stale endpoint. For a stale endpoint, the agent deletes only UDP flows and unanswered TCP
// attempts, so that the client's next packet is load-balanced again. Otherwise a UDP flow would last as long as the
// client keeps sending.
// `conntrack` and Docker both read the table first and then delete entries by their ports. If an open connection has
// taken over the entry in between, that connection is reset. So the agent lets the entries of closed connections
// expire, and drops the SYN-ACK of a connection attempt while it deletes the attempt's entry.

import { DavitError } from "#core/base/errors.ts";
import type { ServiceId } from "#core/base/ids.ts";
import { contains, parseCidr } from "#core/base/ip-address.ts";
import type { ServiceRoutes } from "#core/model/network/routes.ts";
import type { ConnectionCounter, NetworkView } from "#ports/node-network.ts";
import { countUsedConnections } from "../../host/used-connections.ts";
import { type CommandResult, type RunHostCommand, runOrThrow } from "../../os/run-command.ts";
import { activeEndpoints } from "../base/balance.ts";
import { ACTIVITY_MARK } from "./names.ts";

/**
 * One entry of the table. `replySource` is the address that replies, which is the destination after NAT.
 */
export type Connection = {
  readonly protocol: string;
  /** The kernel's name for the TCP state. */
  readonly state: string | undefined;
  readonly from: string;
  readonly to: string;
  readonly replySource: string;
  /**
   * The handshake started within the last eight seconds and is not complete. Lost handshake packets are resent after
   * one, three and seven seconds.
   */
  readonly isConnecting: boolean;
  /** Identifies the entry: the addresses and ports of both directions, as listed in the table. */
  readonly key: string;
};

const SYN_SENT_FILTER = ["-p", "tcp", "--state", "SYN_SENT"];
const BULK_DELETE_THRESHOLD = 16;

const ENTRY_PATTERN = /^(\w+)\s+\d+\s+(\d+)\s+(?:([A-Z_]+) )?.*?\bsrc=(\S+) dst=(\S+) .*?\bsrc=(\S+) dst=\S+/;
/**
 * The TCP states of closed connections. The client's next connection from the same port replaces such an entry, so the
 * agent never deletes one. The entry expires within seconds (see `shortenConntrackTimeouts` in linux-host.ts).
 */
const CLOSED_STATES = new Set(["TIME_WAIT", "CLOSE"]);
/** The TCP states in which an entry still forwards packets. */
const FORWARDING_STATES = new Set(["SYN_SENT", "SYN_RECV", "ESTABLISHED", "FIN_WAIT", "CLOSE_WAIT", "LAST_ACK"]);
/**
 * A client is busy if it has more closed connections than this to one container, so it opens more than ten per second.
 * The risk that Docker deletes one of its new connections grows with the square of that rate. For slower clients, the
 * risk is not worth delaying each container stop by five seconds.
 */
const BUSY_CLIENT_THRESHOLD = 50;

/**
 * Returns whether an incomplete handshake is at most eight seconds old. The age follows from the entry's remaining
 * lifetime: the kernel keeps SYN_SENT entries for 120 seconds and SYN_RECV entries for 60.
 */
function isConnecting(state: string | undefined, remainingSeconds: number): boolean {
  return (state === "SYN_SENT" && remainingSeconds >= 112) || (state === "SYN_RECV" && remainingSeconds >= 52);
}

/** Parses the output of `conntrack -L`. Lines in another format are skipped. */
export function parseConnections(output: string): readonly Connection[] {
  return output.split("\n").flatMap((line) => {
    const [, protocol, remainingSeconds, state, from, to, replySource] = ENTRY_PATTERN.exec(line) ?? [];
    if (protocol === undefined || from === undefined || to === undefined || replySource === undefined) return [];
    const key = [...line.matchAll(/\b(?:src|dst|sport|dport)=(\S+)/g)].map(([, value]) => value).join();
    return [
      {
        protocol,
        state,
        from,
        to,
        replySource,
        isConnecting: isConnecting(state, Number(remainingSeconds)),
        key,
      },
    ];
  });
}

/**
 * Returns the sorted addresses of stale endpoints. Such an endpoint receives no new connections, but still has
 * connections that this node has balanced. The agent's listeners for scale-to-zero services (`view.wakeListeners`)
 * are never stale.
 */
export function staleEndpoints(connections: readonly Connection[], view: NetworkView): readonly string[] {
  const activeAddresses = new Set([
    ...view.services.flatMap((service) => activeEndpoints(service.endpoints).map(({ address }) => address)),
    ...[...(view.wakeListeners?.values() ?? [])].map(({ address }) => address),
  ]);
  const pool = parseCidr(view.mesh.addressPool);
  const staleAddresses = connections
    .filter(({ to, replySource }) => to !== replySource)
    .map(({ replySource }) => replySource)
    .filter((address) => contains(pool, address) && !activeAddresses.has(address));
  return [...new Set(staleAddresses)].toSorted();
}

export class Conntrack implements ConnectionCounter {
  readonly #run: RunHostCommand;
  /** Keys of the connections to scale-to-zero services at the previous poll. */
  #previousKeys: ReadonlySet<string> = new Set();
  /** The draining containers that had a busy client, and whose closed connections have not all expired yet. */
  readonly #addressesWithBusyClient = new Set<string>();

  constructor(run: RunHostCommand) {
    this.#run = run;
  }

  /**
   * Counts established connections and recent handshakes. If a slow server drops a SYN or the final ACK is lost, the
   * client resends the packet to the same endpoint some seconds later.
   *
   * If the container had a busy client, closed connections count too, until they have expired. Docker deletes their
   * entries when the container exits, and the client may be using some of the same ports again by then.
   */
  async countOpenConnectionsTo(address: string): Promise<number> {
    // List all states in one call. With two calls, a handshake that completes between them would be missed by both.
    const argv = ["conntrack", "-L", "-p", "tcp", "--reply-src", address];
    const output = await runOrThrow(this.#run, `count connections to ${address}`, argv);
    const connections = parseConnections(output).filter(({ from }) => from !== address);
    const open = connections.filter((connection) => connection.state === "ESTABLISHED" || connection.isConnecting);
    // Only connections that this node balanced matter. The client's next one may go to another container.
    const closed = connections.filter((connection) => isClosed(connection) && connection.to !== address);
    if (hasBusyClient(closed)) this.#addressesWithBusyClient.add(address);
    if (closed.length === 0) this.#addressesWithBusyClient.delete(address);
    return open.length + (this.#addressesWithBusyClient.has(address) ? closed.length : 0);
  }

  countUsedConnections(pid: number): Promise<number> {
    return countUsedConnections(this.#run, pid);
  }

  /**
   * Returns the scale-to-zero services that received traffic through this node's load-balancing rules. Only such
   * services have `waking`, the ports that scale them up. Traffic means established connections, or entries that are
   * new since the previous poll. Old entries do not count, because closed connections stay in the table for a while.
   */
  async activeServices(services: readonly ServiceRoutes[]): Promise<readonly ServiceId[]> {
    const mark = `${ACTIVITY_MARK}/${ACTIVITY_MARK}`;
    const output = await runOrThrow(this.#run, "list the connections to scale-to-zero services", [
      "conntrack",
      "-L",
      "-m",
      mark,
    ]);
    const connections = parseConnections(output);
    const previousKeys = this.#previousKeys;
    this.#previousKeys = new Set(connections.map(({ key }) => key));
    const activeConnections = connections.filter(({ key, state }) => state === "ESTABLISHED" || !previousKeys.has(key));
    const activeAddresses = new Set(activeConnections.map(({ replySource }) => replySource));
    const hasTraffic = ({ endpoints }: ServiceRoutes): boolean =>
      endpoints.some(({ address }) => activeAddresses.has(address));
    return services
      .filter((service) => service.waking !== undefined && hasTraffic(service))
      .map(({ serviceId }) => serviceId);
  }

  /** Deletes all entries to and from an address, except those of finished connections. */
  async deleteConnections(address: string): Promise<void> {
    this.#addressesWithBusyClient.delete(address);
    const list = async (side: string): Promise<readonly Connection[]> => {
      const argv = ["conntrack", "-L", side, address];
      return parseConnections(await runOrThrow(this.#run, `list the connections of ${address}`, argv));
    };
    await this.#deleteConnections(address, [...(await list("--reply-src")), ...(await list("--orig-src"))]);
  }

  async #deleteConnections(address: string, connections: readonly Connection[]): Promise<void> {
    const sides = {
      "--reply-src": connections.filter(({ replySource }) => replySource === address),
      "--orig-src": connections.filter(({ from }) => from === address),
    };
    for (const [side, group] of Object.entries(sides))
      for (const filter of stateFilters(group)) await this.#delete([...filter, side, address]);
  }

  /** Returns the unanswered connection attempts to endpoints that no longer receive new connections. */
  async staleAttempts(view: NetworkView): Promise<readonly Connection[]> {
    const output = await runOrThrow(this.#run, "list unanswered connection attempts", [
      "conntrack",
      "-L",
      ...SYN_SENT_FILTER,
    ]);
    const attempts = parseConnections(output);
    const staleAddresses = new Set(staleEndpoints(attempts, view));
    return attempts.filter(({ to, replySource }) => to !== replySource && staleAddresses.has(replySource));
  }

  /**
   * Deletes these attempts, so that their clients' next packets are balanced again. Each is deleted by its ports,
   * because another attempt to the same endpoint may be succeeding right now. An endpoint with many attempts is not
   * responding, so all its attempts are deleted in one call. The caller must drop their SYN-ACKs meanwhile.
   */
  async deleteAttempts(attempts: readonly Connection[]): Promise<void> {
    for (const [address, group] of Map.groupBy(attempts, ({ replySource }) => replySource)) {
      if (group.length > BULK_DELETE_THRESHOLD) await this.#delete([...SYN_SENT_FILTER, "--reply-src", address]);
      else for (const attempt of group) await this.#delete([...SYN_SENT_FILTER, ...tupleOf(attempt)]);
    }
  }

  /**
   * Deletes UDP flows to stale endpoints, and all connections of `removedAddresses`. Returns the affected addresses.
   * The table is listed only once, because most removed addresses have no connections left.
   */
  async deleteStaleConnections(view: NetworkView, removedAddresses: ReadonlySet<string>): Promise<readonly string[]> {
    const argv = ["conntrack", "-L", ...(removedAddresses.size === 0 ? ["-p", "udp"] : [])];
    const connections = parseConnections(await runOrThrow(this.#run, "list stale connections", argv));
    const udpFlows = connections.filter(({ protocol }) => protocol === "udp");
    const staleAddresses = staleEndpoints(udpFlows, view).filter((address) => !removedAddresses.has(address));
    for (const address of staleAddresses) await this.#delete(["-p", "udp", "--reply-src", address]);
    const addressesWithConnections = new Set(
      connections.filter(isForwarding).flatMap(({ from, replySource }) => [from, replySource]),
    );
    const toDelete = [...removedAddresses].filter((address) => addressesWithConnections.has(address));
    for (const address of toDelete) await this.#deleteConnections(address, connections);
    return [...staleAddresses, ...toDelete];
  }

  /**
   * Deletes matching entries. Exit code 1 with "0 flow entries" means that nothing matched, which counts as success.
   */
  async #delete(filter: readonly string[]): Promise<void> {
    const result = await this.#run(["conntrack", "-D", ...filter]);
    if (result.exitCode === 0 || matchedNothing(result)) return;
    throw new DavitError(
      "unavailable",
      `cannot delete connections (conntrack -D ${filter.join(" ")}): ${result.stderr.trim()}`,
      {
        hint:
          result.exitCode === 127
            ? "install the package 'conntrack' on the host, or run `davit upgrade`, which installs it"
            : "see the agent's log on the host",
      },
    );
  }
}

function isClosed({ state = "" }: Connection): boolean {
  return CLOSED_STATES.has(state);
}

function hasBusyClient(closed: readonly Connection[]): boolean {
  return [...Map.groupBy(closed, ({ from }) => from).values()].some(({ length }) => length > BUSY_CLIENT_THRESHOLD);
}

function isForwarding({ protocol, state = "" }: Connection): boolean {
  return protocol === "udp" || (protocol === "tcp" && FORWARDING_STATES.has(state));
}

/**
 * Returns one `conntrack` filter for each protocol and state found among the connections that still forward packets.
 */
function stateFilters(connections: readonly Connection[]): readonly (readonly string[])[] {
  const filters = new Set(
    connections
      .filter(isForwarding)
      .map(({ protocol, state }) => (protocol === "udp" ? "-p udp" : `-p tcp --state ${state}`)),
  );
  return [...filters].map((filter) => filter.split(" "));
}

/** Returns the `conntrack -D` arguments that select exactly this connection. */
function tupleOf({ key }: Connection): readonly string[] {
  const [from = "", to = "", sourcePort = "", port = ""] = key.split(",");
  return ["--orig-src", from, "--orig-dst", to, "--sport", sourcePort, "--dport", port];
}

/** Returns the source address, source port, destination address and destination port of a connection's replies. */
export function replyTupleOf({ key }: Connection): readonly string[] {
  const [from = "", to = "", sourcePort = "", port = ""] = key.split(",").slice(4);
  return [from, sourcePort, to, port];
}

function matchedNothing(result: CommandResult): boolean {
  return /\b0 flow entries/.test(result.stderr);
}
