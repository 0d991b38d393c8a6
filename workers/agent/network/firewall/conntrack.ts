// Reads and edits the kernel's connection tracking table with the `conntrack` program. It counts the open connections
// to a container and deletes the entries of removed containers. For an endpoint that is only out of rotation, it
// deletes UDP flows (which never expire while the client sends) and unanswered TCP attempts, so the client's next
// packet is balanced again.

import { DavitError } from "../../../../src/core/model/errors.ts";
import type { ServiceId } from "../../../../src/core/model/ids.ts";
import type { ServiceRoutes } from "../../../../src/core/model/routes.ts";
import type { ConnectionCounter, NetworkView } from "../../../../src/ports/node-network.ts";
import { type CommandEnd, type HostCommand, mustRun } from "../run-command.ts";
import { chosenFrom } from "./balance.ts";
import { CALLED_MARK } from "./names.ts";

/**
 * One entry of the table. `to` is the address that the client sent to, and `answeredBy` is the address that replies,
 * after NAT.
 */
export type Connection = {
  readonly protocol: string;
  /** The kernel's name for the TCP state. */
  readonly state: string | undefined;
  readonly from: string;
  readonly to: string;
  readonly answeredBy: string;
  /**
   * The handshake started within the last eight seconds and is not complete. Lost handshake packets are resent after
   * one, three and seven seconds.
   */
  readonly isBeingMade: boolean;
  /** Identifies the entry: the addresses and ports of both directions, as listed in the table. */
  readonly key: string;
};

const ATTEMPTS = ["-p", "tcp", "--state", "SYN_SENT"];
const MANY_ATTEMPTS = 16;

const LINE = /^(\w+)\s+\d+\s+(\d+)\s+(?:([A-Z_]+) )?.*?\bsrc=(\S+) dst=(\S+) .*?\bsrc=(\S+) dst=\S+/;
/**
 * The TCP states in which an entry still forwards packets. TIME_WAIT is left out: there, the client's next connection
 * creates a new entry. `conntrack` deletes by port, so it would delete that new entry in place of the old one.
 */
const LEADING = new Set(["SYN_SENT", "SYN_RECV", "ESTABLISHED", "FIN_WAIT", "CLOSE_WAIT", "LAST_ACK", "CLOSE"]);

/**
 * Derives the age of a handshake from its remaining lifetime. The kernel keeps SYN_SENT entries for 120 seconds and
 * SYN_RECV entries for 60.
 */
function isBeingMade(state: string | undefined, leftS: number): boolean {
  return (state === "SYN_SENT" && leftS >= 112) || (state === "SYN_RECV" && leftS >= 52);
}

/** Parses the output of `conntrack -L`. Lines in another format are skipped. */
export function parseConnections(output: string): readonly Connection[] {
  return output.split("\n").flatMap((line) => {
    const [, protocol, left, state, from, to, answeredBy] = LINE.exec(line) ?? [];
    if (protocol === undefined || from === undefined || to === undefined || answeredBy === undefined) return [];
    const key = [...line.matchAll(/\b(?:src|dst|sport|dport)=(\S+)/g)].map(([, value]) => value).join();
    return [
      {
        protocol,
        state,
        from,
        to,
        answeredBy,
        isBeingMade: isBeingMade(state, Number(left)),
        key,
      },
    ];
  });
}

/**
 * Returns, sorted, the endpoint addresses that still have connections balanced by this node but no longer receive new
 * ones.
 */
export function strayEndpoints(connections: readonly Connection[], view: NetworkView): readonly string[] {
  const doors = new Set([
    ...view.services.flatMap((service) => chosenFrom(service.endpoints).map(({ address }) => address)),
    ...[...(view.activations?.values() ?? [])].map(({ address }) => address),
  ]);
  const inPool = poolTest(view.mesh.addressPool);
  const stray = connections
    .filter(({ to, answeredBy }) => to !== answeredBy)
    .map(({ answeredBy }) => answeredBy)
    .filter((address) => inPool(address) && !doors.has(address));
  return [...new Set(stray)].toSorted();
}

function poolTest(pool: string): (address: string) => boolean {
  const [base = "", bits = "32"] = pool.split("/");
  const mask = bits === "0" ? 0 : (0xffffffff << (32 - Number(bits))) >>> 0;
  const wanted = (numberOf(base) & mask) >>> 0;
  return (address) => (numberOf(address) & mask) >>> 0 === wanted;
}

function numberOf(address: string): number {
  return address.split(".").reduce((sum, part) => sum * 256 + Number(part), 0);
}

export class Conntrack implements ConnectionCounter {
  readonly #run: HostCommand;
  /** Keys of the connections to scale-to-zero services at the previous poll. */
  #called: ReadonlySet<string> = new Set();

  constructor(run: HostCommand) {
    this.#run = run;
  }

  /**
   * Counts established connections and recent handshakes. If a slow server drops a SYN or the final ACK is lost, the
   * client resends it to the same endpoint some seconds later.
   */
  async openTo(address: string): Promise<number> {
    // List all states in one call. With two calls, a handshake that completes between them would be missed by both.
    const argv = ["conntrack", "-L", "-p", "tcp", "--reply-src", address];
    const output = await mustRun(this.#run, `count connections to ${address}`, argv);
    const open = parseConnections(output).filter((each) => each.state === "ESTABLISHED" || each.isBeingMade);
    return open.filter(({ from }) => from !== address).length;
  }

  /**
   * Returns the scale-to-zero services that received traffic through this node's service chains: those with established
   * connections, or with entries that are new since the previous poll. Old entries do not count, because closed
   * connections stay in the table for minutes.
   */
  async called(services: readonly ServiceRoutes[]): Promise<readonly ServiceId[]> {
    const mark = `${CALLED_MARK}/${CALLED_MARK}`;
    const output = await mustRun(this.#run, "look who is called", ["conntrack", "-L", "-m", mark]);
    const connections = parseConnections(output);
    const before = this.#called;
    this.#called = new Set(connections.map(({ key }) => key));
    const calling = connections.filter(({ key, state }) => state === "ESTABLISHED" || !before.has(key));
    const answering = new Set(calling.map(({ answeredBy }) => answeredBy));
    const isCalled = ({ endpoints }: ServiceRoutes): boolean => endpoints.some(({ address }) => answering.has(address));
    return services
      .filter((service) => service.waking !== undefined && isCalled(service))
      .map(({ serviceId }) => serviceId);
  }

  /** Deletes all entries to and from an address, except those of finished connections. */
  async forget(address: string): Promise<void> {
    const look = async (side: string): Promise<readonly Connection[]> => {
      const argv = ["conntrack", "-L", side, address];
      return parseConnections(await mustRun(this.#run, `look for connections of ${address}`, argv));
    };
    await this.#end(address, [...(await look("--reply-src")), ...(await look("--orig-src"))]);
  }

  async #end(address: string, connections: readonly Connection[]): Promise<void> {
    const sides = {
      "--reply-src": connections.filter(({ answeredBy }) => answeredBy === address),
      "--orig-src": connections.filter(({ from }) => from === address),
    };
    for (const [side, of] of Object.entries(sides))
      for (const kind of kindsOf(of)) await this.#delete([...kind, side, address]);
  }

  /** Returns the unanswered connection attempts to endpoints that no longer receive new connections. */
  async strayAttempts(view: NetworkView): Promise<readonly Connection[]> {
    const listed = await mustRun(this.#run, "look for unanswered attempts", ["conntrack", "-L", ...ATTEMPTS]);
    const attempts = parseConnections(listed);
    const stray = new Set(strayEndpoints(attempts, view));
    return attempts.filter(({ to, answeredBy }) => to !== answeredBy && stray.has(answeredBy));
  }

  /**
   * Deletes these attempts, so that their clients' next packets are balanced again. Each is deleted by its ports,
   * because another attempt to the same endpoint may be succeeding right now. If an endpoint has many, it is not
   * responding, and they are deleted in one call.
   */
  async forgetAttempts(attempts: readonly Connection[]): Promise<void> {
    for (const [address, of] of Map.groupBy(attempts, ({ answeredBy }) => answeredBy)) {
      if (of.length > MANY_ATTEMPTS) await this.#delete([...ATTEMPTS, "--reply-src", address]);
      else for (const attempt of of) await this.#delete([...ATTEMPTS, ...tupleOf(attempt)]);
    }
  }

  /**
   * Deletes UDP flows to stale endpoints and all connections of the `removed` addresses. Returns the affected
   * addresses. The table is listed only once, because most removed addresses have no connections left.
   */
  async sweep(view: NetworkView, gone: ReadonlySet<string>): Promise<readonly string[]> {
    const argv = ["conntrack", "-L", ...(gone.size === 0 ? ["-p", "udp"] : [])];
    const connections = parseConnections(await mustRun(this.#run, "look for connections to end", argv));
    const byUdp = connections.filter(({ protocol }) => protocol === "udp");
    const stray = strayEndpoints(byUdp, view).filter((address) => !gone.has(address));
    for (const address of stray) await this.#delete(["-p", "udp", "--reply-src", address]);
    const left = new Set(connections.filter(leads).flatMap(({ from, answeredBy }) => [from, answeredBy]));
    const over = [...gone].filter((address) => left.has(address));
    for (const address of over) await this.#end(address, connections);
    return [...stray, ...over];
  }

  /**
   * Deletes matching entries. Exit code 1 with "0 flow entries" means that nothing matched, which counts as success.
   */
  async #delete(filter: readonly string[]): Promise<void> {
    const end = await this.#run(["conntrack", "-D", ...filter]);
    if (end.exitCode === 0 || wasNothing(end)) return;
    throw new DavitError("unavailable", `end connections (conntrack -D ${filter.join(" ")}): ${end.stderr.trim()}`, {
      wayOut:
        end.exitCode === 127
          ? "install the package conntrack on the host, or run davit upgrade, which does it"
          : "see the agent's log on the host",
    });
  }
}

function leads({ protocol, state = "" }: Connection): boolean {
  return protocol === "udp" || (protocol === "tcp" && LEADING.has(state));
}

/**
 * Returns one `conntrack` filter for each protocol and state found among the connections that still forward packets.
 */
function kindsOf(connections: readonly Connection[]): readonly (readonly string[])[] {
  const kinds = new Set(
    connections.filter(leads).map(({ protocol, state }) => (protocol === "udp" ? "-p udp" : `-p tcp --state ${state}`)),
  );
  return [...kinds].map((kind) => kind.split(" "));
}

/** Returns the `conntrack -D` arguments that select exactly this connection. */
function tupleOf({ key }: Connection): readonly string[] {
  const [from = "", to = "", sourcePort = "", port = ""] = key.split(",");
  return ["--orig-src", from, "--orig-dst", to, "--sport", sourcePort, "--dport", port];
}

function wasNothing(end: CommandEnd): boolean {
  return /\b0 flow entries/.test(end.stderr);
}
