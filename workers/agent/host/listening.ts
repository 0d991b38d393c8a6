// Reads the listening sockets from /proc/net and finds the processes that own them. A process is looked up only when
// its name is needed.

import { closeSync, openSync, readdirSync, readFileSync, readlinkSync, readSync } from "node:fs";
import { parsePort, type HostPortBinding, findConflictingBinding } from "#core/facts/network/ports.ts";
import type { Listener } from "#core/model/records.ts";
import { tryRead } from "#disk/read-file.ts";

export type ListeningSocket = {
  readonly port: string;
  /** A dotted IPv4 address, "any" for all addresses, or otherwise the kernel's hex notation. */
  readonly address: string;
  readonly inode: string;
  /** Set for TCP while connections wait for the program to accept them. */
  readonly hasQueue?: true;
};

const TABLES = [
  { file: "/proc/net/tcp", protocol: "tcp" },
  { file: "/proc/net/tcp6", protocol: "tcp" },
  { file: "/proc/net/udp", protocol: "udp" },
  { file: "/proc/net/udp6", protocol: "udp" },
] as const;
/** The socket states that mean "listening": TCP_LISTEN, and TCP_CLOSE for an unconnected UDP socket. */
const LISTEN_STATE = { tcp: "0A", udp: "07" } as const;

/** Parses the listening sockets from a /proc/net table. Ports have the form "22/tcp". */
export function parseListeners(table: string, protocol: "tcp" | "udp"): readonly ListeningSocket[] {
  const listeners: ListeningSocket[] = [];
  for (const line of table.split("\n").slice(1)) {
    const fields = line.trim().split(/\s+/);
    const [address = "", hexPort = ""] = (fields[1] ?? "").split(":");
    if (fields[3] !== LISTEN_STATE[protocol]) continue;
    const port = `${Number.parseInt(hexPort, 16)}/${protocol}`;
    const hasQueue = protocol === "tcp" && Number.parseInt(fields[4]?.split(":")[1] ?? "0", 16) > 0;
    listeners.push({ port, address: parseAddress(address), inode: fields[9] ?? "", ...(hasQueue && { hasQueue }) });
  }
  return listeners;
}

/** The prefix of IPv4-mapped IPv6 addresses, which programs with IPv6-only sockets use. */
const IPV4_MAPPED_PREFIX = "0000000000000000FFFF0000";

/** The kernel writes addresses as 32-bit words in host byte order: "0100007F" is 127.0.0.1. */
function parseAddress(hex: string): string {
  if (/^0+$/.test(hex)) return "any";
  if (hex.length === 32 && hex.startsWith(IPV4_MAPPED_PREFIX))
    return parseAddress(hex.slice(IPV4_MAPPED_PREFIX.length));
  if (hex.length !== 8) return hex;
  return (hex.match(/../g) ?? [])
    .toReversed()
    .map((byte) => Number.parseInt(byte, 16))
    .join(".");
}

export function isLoopback(address: string): boolean {
  return address.startsWith("127.") || address === "00000000000000000000000001000000";
}

/**
 * Erlang's runtime opens this port, and high ones for its peers and helpers, long before a program such as RabbitMQ has
 * started.
 */
const ERLANG_MAPPER_PORT = 4_369;
const FIRST_ERLANG_PEER_PORT = 25_672;

/** Whether the sockets show that a program has started. A database's temporary server listens at most on loopback. */
export function listensForClients(sockets: readonly ListeningSocket[]): boolean {
  const ports = sockets.filter(({ address }) => !isLoopback(address)).map(({ port }) => Number.parseInt(port, 10));
  if (!ports.includes(ERLANG_MAPPER_PORT)) return ports.length > 0;
  return ports.some((port) => port !== ERLANG_MAPPER_PORT && port < FIRST_ERLANG_PEER_PORT);
}

/** Reads the listening sockets. This takes milliseconds, because the kernel walks its whole connection table. */
export function readListeners(which: "all" | "ipv6" = "all"): readonly ListeningSocket[] {
  return TABLES.filter(({ file }) => which === "all" || file.endsWith("6")).flatMap(({ file, protocol }) => {
    // a kernel without IPv6 has no such table
    return tryRead(() => parseListeners(readFileSync(file, "utf8"), protocol)) ?? [];
  });
}

/** How much of a table is read if only its start is needed. This covers about 400 sockets. */
const TABLE_HEAD_BYTES = 64 * 1024;

export const SOCKET_TABLES = ["tcp", "tcp6", "udp", "udp6"] as const;
export type SocketTable = (typeof SOCKET_TABLES)[number];

/** Returns the listening sockets in a process's network namespace, or none if the process has exited. */
export function readListenersOfProcess(pid: number, table: SocketTable): readonly ListeningSocket[] {
  return parseListeners(
    tryRead(() => readTableHead(`/proc/${pid}/net/${table}`)) ?? "",
    table.startsWith("tcp") ? "tcp" : "udp",
  );
}

/**
 * Returns two TCP counters of a process's network namespace: the sockets that are not connected, which are mostly
 * listeners, and the resets that were sent, as for a refused connection.
 */
export function readSocketCounters(pid: number): string | undefined {
  const read = (file: string): string => tryRead(() => readFileSync(`/proc/${pid}/net/${file}`, "latin1")) ?? "";
  const inUse = (file: string): number => Number(/^TCP6?: inuse (\d+)/m.exec(read(file))?.[1] ?? 0);
  const [names, values] = (read("snmp").match(/^Tcp: .*/gm) ?? []).map((line) => line.split(" "));
  if (names === undefined || values === undefined) return undefined;
  const counter = (name: string): number => Number(values[names.indexOf(name)]);
  return `${inUse("sockstat") + inUse("sockstat6") - counter("CurrEstab")} ${counter("OutRsts")}`;
}

/**
 * Reads only the start of a table, so the read stays fast even for a container with many connections. The start is
 * enough, because the kernel lists listening sockets before connections.
 */
function readTableHead(path: string): string {
  const bytes = Buffer.allocUnsafe(TABLE_HEAD_BYTES);
  const file = openSync(path, "r");
  try {
    let length = 0;
    for (let bytesRead = -1; bytesRead !== 0 && length < bytes.length; length += bytesRead)
      bytesRead = readSync(file, bytes, length, bytes.length - length, null);
    return bytes.toString("latin1", 0, length);
  } finally {
    closeSync(file);
  }
}

/**
 * Lists all sockets that listen for IPv4, with their processes. Omits the ports in `davitPorts` ("8080/tcp"). The process
 * of each socket is looked up once and cached.
 */
export class ListenerReader {
  #processByInode: ReadonlyMap<string, string | undefined> = new Map();

  read(davitPorts: ReadonlySet<string>, sockets = readListeners()): readonly Listener[] {
    const foreignSockets = sockets.filter(({ port, address }) => !davitPorts.has(port) && !isIpv6Address(address));
    const processByInode = new Map(
      foreignSockets.map(
        ({ inode }) =>
          [inode, this.#processByInode.has(inode) ? this.#processByInode.get(inode) : processOf(inode)] as const,
      ),
    );
    this.#processByInode = processByInode;
    const listeners = foreignSockets.map(({ port, address, inode }) =>
      listenerOf(port, address, processByInode.get(inode)),
    );
    // merge identical entries, such as separate sockets for IPv4 and IPv6, or one socket per thread
    return [...new Map(listeners.map((listener) => [JSON.stringify(listener), listener])).values()].sort(byPort);
  }
}

function listenerOf(portWithProtocol: string, address: string, process: string | undefined): Listener {
  const { published, protocol } = parsePort(portWithProtocol);
  return {
    protocol,
    port: published,
    ...(address === "any" ? {} : { address }),
    ...(process === undefined ? {} : { process }),
  };
}

function byPort(a: Listener, b: Listener): number {
  return a.port - b.port || (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1);
}

function isIpv6Address(address: string): boolean {
  return address !== "any" && !address.includes(".");
}

function toPortBinding(port: string, address: string | undefined): HostPortBinding {
  return { ...parsePort(port), ...(address === undefined || address === "any" ? {} : { hostIp: address }) };
}

/**
 * Reads the listening sockets once and returns a lookup function. For a given port, that function returns the name of
 * the process using it, or undefined if the port is free.
 */
export function createPortOwnerLookup(
  sockets = readListeners(),
): (port: string, hostIp?: string) => string | undefined {
  const listeners = sockets.map(({ port, address, inode }) => ({ ...toPortBinding(port, address), inode }));
  return (port, hostIp) => {
    const owner = findConflictingBinding(toPortBinding(port, hostIp), listeners);
    return owner === undefined ? undefined : (processOf(owner.inode) ?? "another process");
  };
}

/**
 * Finds the process that has the socket open, and formats it as "sshd (pid 412)". Processes may exit or close files at
 * any time, and that must not abort the search.
 */
function processOf(inode: string): string | undefined {
  const pids = readdirSync("/proc").filter((name) => /^\d+$/.test(name));
  const pid = pids.find((id) => socketInodesOf(id).includes(inode));
  if (pid === undefined) return undefined;
  return `${tryRead(() => readFileSync(`/proc/${pid}/comm`, "utf8").trim()) ?? "a process"} (pid ${pid})`;
}

/** Returns the control groups of a process that is named as by `processOf`, or undefined if it is gone. */
export function cgroupOf(process: string): string | undefined {
  const pid = /\(pid (\d+)\)$/.exec(process)?.[1];
  return pid === undefined ? undefined : tryRead(() => readFileSync(`/proc/${pid}/cgroup`, "utf8"));
}

export function socketInodesOf(pid: string): readonly string[] {
  return (tryRead(() => readdirSync(`/proc/${pid}/fd`)) ?? []).flatMap(
    (name) => /^socket:\[(\d+)\]$/.exec(tryRead(() => readlinkSync(`/proc/${pid}/fd/${name}`)) ?? "")?.[1] ?? [],
  );
}

/** Returns the ports that clients can reach. They connect to the container's own IPv4 address. */
export function reachablePorts(sockets: readonly ListeningSocket[]): ReadonlySet<number> {
  const reachable = sockets.filter(
    ({ address }) => address === "any" || (address.includes(".") && !isLoopback(address)),
  );
  return new Set(reachable.map(({ port }) => Number.parseInt(port, 10)));
}

/** From here on, Linux chooses ports at random for programs that ask for any, as Java does. The next start gets others. */
export const FIRST_RANDOM_PORT = 32_768;
