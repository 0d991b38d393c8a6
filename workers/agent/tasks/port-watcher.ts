// Keeps track of the ports that containers listen on. It reads the kernel's socket tables instead of connecting,
// because a program might count or log a connection, and a connection would wake a task that sleeps. Only a new task
// gets one connection on each port, which has been accepted once the kernel's queue for that port is empty.

import { deepEqual } from "#core/base/canonical.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import {
  type ListeningSocket,
  listensForClients,
  reachablePorts,
  SOCKET_TABLES,
  type SocketTable,
} from "../host/listening.ts";
import type { PortScan, PortTarget } from "../plan/base/types.ts";
import { CLOSED_AFTER_MS } from "../plan/readiness/ports.ts";

/** A task that waits for its ports is scanned after this time, and then less and less often. */
const FIRST_SCAN_MS = 10;
/** The longest interval while a port may open at any moment. */
const SHORT_INTERVAL_MS = 1_000;
/** With `CLOSED_AFTER_MS`, a port that closes is reported within 30 s. */
const INTERVAL_MS = 5_000;
const TCP_TABLES = ["tcp", "tcp6"] as const;

/** Reads the sockets in the network namespace of a process. */
export interface SocketReader {
  /** Takes milliseconds, because the kernel walks all connections of the host. */
  listeners(pid: number, table: SocketTable): readonly ListeningSocket[];
  /** Cheap. Changes when the number of listeners changes or a connection is refused. Undefined if unknown. */
  counters(pid: number): string | undefined;
  /** Connects, and ends the connection at once. Resolves after that, or after any failure. */
  connect(address: string, port: number): Promise<void>;
}

type Watch = {
  target: PortTarget;
  timer: Timer;
  readonly startedAtMs: number;
  last?: { readonly sockets: readonly ListeningSocket[]; readonly counters: string | undefined };
  changedAtMs: number;
  firstListenedAtMs?: number;
  readonly connections: Map<number, "connecting" | "queued" | "accepted">;
};

export class PortWatcher {
  readonly #reader: SocketReader;
  readonly #clock: Clock;
  readonly #onChange: () => void;
  readonly #watches = new Map<string, Watch>();

  constructor(reader: SocketReader, clock: Clock, onChange: () => void) {
    this.#reader = reader;
    this.#clock = clock;
    this.#onChange = onChange;
  }

  /** Returns the last scan of this target, if there was one. */
  scanOf(target: Omit<PortTarget, "isAwaited">): PortScan | undefined {
    const watch = this.#watches.get(target.containerId);
    if (watch?.last === undefined || !isSameWatch(watch.target, target)) return undefined;
    const nowMs = this.#clock.bootMs();
    return {
      sockets: watch.last.sockets,
      ageMs: nowMs - watch.startedAtMs,
      unchangedMs: nowMs - watch.changedAtMs,
      acceptedPorts: acceptedPortsOf(watch),
      ...(watch.firstListenedAtMs !== undefined && { listeningMs: nowMs - watch.firstListenedAtMs }),
    };
  }

  /** Whether anything listens for clients in the network of this process now. */
  listens(pid: number): boolean {
    return listensForClients(SOCKET_TABLES.flatMap((table) => this.#reader.listeners(pid, table)));
  }

  /** Watches these targets and no others. */
  sync(targets: readonly PortTarget[]): void {
    const targetsById = new Map(targets.map((target) => [target.containerId, target]));
    for (const [id, watch] of this.#watches) {
      const target = targetsById.get(id);
      if (target !== undefined && isSameWatch(watch.target, target)) watch.target = target;
      else {
        watch.timer.cancel();
        this.#watches.delete(id);
      }
    }
    for (const target of targets) if (!this.#watches.has(target.containerId)) this.#start(target);
  }

  #start(target: PortTarget): void {
    const startedAtMs = this.#clock.bootMs();
    // A scan would delay the first health checks, and the watch starts over when one of them passes.
    const delayMs = target.isCheckPending ? SHORT_INTERVAL_MS : FIRST_SCAN_MS;
    const timer = this.#clock.after(delayMs, () => this.#scan(watch));
    const watch: Watch = { target, timer, startedAtMs, changedAtMs: startedAtMs, connections: new Map() };
    this.#watches.set(target.containerId, watch);
  }

  #scan(watch: Watch): void {
    const { target, last } = watch;
    const counters = this.#reader.counters(target.pid);
    const isUnchanged = counters !== undefined && last?.counters === counters && isSettled(watch, last.sockets);
    const sockets = isUnchanged
      ? last.sockets
      : TCP_TABLES.flatMap((table) => this.#reader.listeners(target.pid, table));
    const hasChanged = last === undefined || !deepEqual(openPorts(target, last.sockets), openPorts(target, sockets));
    const hasOtherPorts = reachablePorts(sockets).symmetricDifference(reachablePorts(last?.sockets ?? [])).size > 0;
    const hasBegun = watch.firstListenedAtMs === undefined && hasListener(target, sockets);
    if (hasBegun) watch.firstListenedAtMs = this.#clock.bootMs();
    watch.last = { sockets, counters };
    if (hasChanged) watch.changedAtMs = this.#clock.bootMs();
    const hasAccepted = this.#followConnections(watch, sockets);
    this.#scanAfter(watch, this.#nextDelayMs(watch, sockets));
    if (hasChanged || hasOtherPorts || hasBegun || hasAccepted) this.#onChange();
  }

  #scanAfter(watch: Watch, delayMs: number): void {
    watch.timer.cancel();
    watch.timer = this.#clock.after(delayMs, () => this.#scan(watch));
  }

  /** Connects to the ports that have opened. Returns true if the program has accepted another connection. */
  #followConnections(watch: Watch, sockets: readonly ListeningSocket[]): boolean {
    const { target, connections } = watch;
    if (target.connectTo === undefined) return false;
    const open = openPorts(target, sockets);
    const acceptedCount = acceptedPortsOf(watch).size;
    // A port that has closed has lost its queue, and gets another connection.
    for (const port of connections.keys()) if (!open.includes(port)) connections.delete(port);
    for (const port of open) {
      const hasQueue = sockets.some((socket) => socket.hasQueue && Number.parseInt(socket.port, 10) === port);
      if (connections.get(port) === "queued" && !hasQueue) connections.set(port, "accepted");
      if (!connections.has(port)) void this.#connect(watch, target.connectTo, port);
    }
    return acceptedPortsOf(watch).size > acceptedCount;
  }

  async #connect(watch: Watch, address: string, port: number): Promise<void> {
    watch.connections.set(port, "connecting");
    await this.#reader.connect(address, port);
    if (this.#watches.get(watch.target.containerId) !== watch || !watch.connections.has(port)) return;
    watch.connections.set(port, "queued");
    this.#scanAfter(watch, FIRST_SCAN_MS);
  }

  #nextDelayMs(watch: Watch, sockets: readonly ListeningSocket[]): number {
    const { target, startedAtMs, changedAtMs } = watch;
    const nowMs = this.#clock.bootMs();
    if (isSettled(watch, sockets) && reachablePorts(sockets).size > 0) return INTERVAL_MS;
    // Most programs accept soon after they listen, and the route's request follows only then.
    if ([...watch.connections.values()].includes("queued")) return awaitedIntervalMs((nowMs - changedAtMs) / 3);
    if (target.isAwaited) return awaitedIntervalMs(nowMs - startedAtMs);
    return nowMs - changedAtMs < CLOSED_AFTER_MS ? SHORT_INTERVAL_MS : INTERVAL_MS;
  }
}

/** Held requests wait for this scan, so after the first moments it adds only 100 ms or a thirtieth to their wait. */
function awaitedIntervalMs(waitedMs: number): number {
  const intervalMs = Math.min(waitedMs / 4, Math.max(100, waitedMs / 30), SHORT_INTERVAL_MS);
  return Math.max(FIRST_SCAN_MS, Math.round(intervalMs));
}

/** A watch starts over for other ports, once the health check passes, and for a container that was restarted. */
function isSameWatch(a: PortTarget, b: Omit<PortTarget, "isAwaited">): boolean {
  return a.pid === b.pid && a.isCheckPending === b.isCheckPending && deepEqual(a.ports, b.ports);
}

/** One of the target's own ports counts on any address. */
function hasListener({ ports }: PortTarget, sockets: readonly ListeningSocket[]): boolean {
  return listensForClients(sockets) || sockets.some((socket) => ports.includes(Number.parseInt(socket.port, 10)));
}

function openPorts({ ports }: PortTarget, sockets: readonly ListeningSocket[]): readonly number[] {
  const reachable = reachablePorts(sockets);
  return ports.filter((port) => reachable.has(port));
}

/** Whether all ports of the target are open, and have accepted a connection if they must. */
function isSettled(watch: Watch, sockets: readonly ListeningSocket[]): boolean {
  const { target } = watch;
  const count = target.connectTo === undefined ? target.ports.length : acceptedPortsOf(watch).size;
  return openPorts(target, sockets).length === target.ports.length && count === target.ports.length;
}

function acceptedPortsOf({ connections }: Watch): ReadonlySet<number> {
  return new Set(connections.keys().filter((port) => connections.get(port) === "accepted"));
}
