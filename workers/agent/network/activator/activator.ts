// Accepts connections for services that are scaled to zero, with one listener per service port on the gateway address
// of the node's bridge. The activator holds each connection open and notifies the coordinator. Once the service has an
// endpoint (a ready task), the activator proxies the connections in batches. It does no access control: the firewall
// sends only permitted clients here.

import { connect, createServer, type Server, type Socket } from "node:net";
import { reasonOf } from "#core/base/errors.ts";
import type { ServiceId } from "#core/base/ids.ts";
import { gatewayOf } from "#core/model/network/subnets.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { WakeListener, NetworkView } from "#ports/node-network.ts";
import { activeEndpoints } from "../base/balance.ts";

/** How long to wait for a client's first data. After that, the client is assumed to expect the server to send first. */
const SILENT_CLIENT_WAIT_MS = 100;
/** The longest time a connection is held. If no task is ready by then, the connection is reset. */
const HOLD_TIMEOUT_MS = 60_000;
/** Limit on held connections per service on one node. */
const MAX_HELD_CONNECTIONS = 512;
/** Limit on connections per service that are waiting for an endpoint's first response. */
const MAX_AWAITING_RESPONSE = 32;
/** After this time, a connection without a response no longer counts towards that limit. */
const RESPONSE_TIMEOUT_MS = 1_000;
/** How many endpoints are tried for one connection. */
const MAX_ATTEMPTS = 3;
const REPORT_INTERVAL_MS = 1_000;

export type ActivatorContext = {
  readonly clock: Clock;
  readonly log: Log;
};

/** Callbacks from the activator to its owner. */
export type ActivatorEvents = {
  /** Called when the set of listening ports has changed. */
  readonly onListenersChanged: () => void;
  /** Called with the services that have waiting connections. Repeated every second while any are waiting. */
  readonly onWaiting: (services: readonly ServiceId[]) => void;
};

export class Activator {
  readonly #context: ActivatorContext;
  readonly #services = new Map<ServiceId, ServiceActivator>();
  #events: ActivatorEvents | undefined;
  #timer: Timer | undefined;

  constructor(context: ActivatorContext) {
    this.#context = context;
  }

  start(events: ActivatorEvents): void {
    this.#events = events;
  }

  /**
   * Updates listeners and endpoints to match the network view. Returns the listening address and ports of each service.
   * The field `waking` lists the ports on which a new connection scales a service up, or makes its stack start first.
   */
  update(view: NetworkView): ReadonlyMap<ServiceId, WakeListener> {
    const address = gatewayOf(view.node.subnet);
    const scaleToZeroServices = new Map(
      view.services.filter(({ waking }) => waking !== undefined).map((service) => [service.serviceId, service]),
    );
    for (const [id, activator] of this.#services) {
      if (scaleToZeroServices.has(id) && activator.address === address) continue;
      activator.close();
      this.#services.delete(id);
    }
    for (const [id, { name, waking = [], endpoints }] of scaleToZeroServices) {
      const activator = this.#services.get(id) ?? this.#addService(id, name, address);
      activator.update(
        waking,
        activeEndpoints(endpoints).map((endpoint) => endpoint.address),
      );
    }
    return new Map([...this.#services].map(([id, activator]) => [id, { address, ports: activator.localPorts }]));
  }

  /** The services with open connections on this node, whether those connections are held or proxied. */
  get activeServices(): readonly ServiceId[] {
    return [...this.#services].filter(([, activator]) => activator.isInUse).map(([id]) => id);
  }

  stop(): void {
    this.#timer?.cancel();
    for (const activator of this.#services.values()) activator.close();
    this.#services.clear();
  }

  #addService(id: ServiceId, name: string, address: string): ServiceActivator {
    const activator = new ServiceActivator(this.#context, name, address, {
      onListening: () => this.#events?.onListenersChanged(),
      onWaiting: () => this.#reportWaiting(),
    });
    this.#services.set(id, activator);
    return activator;
  }

  #reportWaiting(): void {
    const waiting = [...this.#services].filter(([, activator]) => activator.isWaitingForEndpoint).map(([id]) => id);
    this.#timer?.cancel();
    this.#timer = undefined;
    if (waiting.length === 0) return;
    this.#events?.onWaiting(waiting);
    this.#timer = this.#context.clock.after(REPORT_INTERVAL_MS, () => this.#reportWaiting());
  }
}

type Listener = { readonly server: Server; localPort: number | undefined };
/**
 * A connection that waits for an endpoint. `firstChunk` is the data that the client sent before the socket was paused.
 */
type HeldConnection = {
  readonly socket: Socket;
  readonly port: number;
  readonly firstChunk: Buffer | undefined;
  readonly timer: Timer;
};

/** Holds and proxies the connections of one service that can scale to zero. */
class ServiceActivator {
  readonly address: string;
  readonly #context: ActivatorContext;
  readonly #serviceName: string;
  readonly #events: { readonly onListening: () => void; readonly onWaiting: () => void };
  readonly #listeners = new Map<number, Listener>();
  readonly #heldConnections = new Set<HeldConnection>();
  readonly #openSockets = new Set<Socket>();
  #endpoints: readonly string[] = [];
  #awaitingResponseCount = 0;
  #roundRobinIndex = 0;

  constructor(
    context: ActivatorContext,
    name: string,
    address: string,
    events: { readonly onListening: () => void; readonly onWaiting: () => void },
  ) {
    this.#context = context;
    this.#serviceName = name;
    this.address = address;
    this.#events = events;
  }

  /** Maps each service port to the local port that listens for it. Ports without a bound listener are left out. */
  get localPorts(): ReadonlyMap<number, number> {
    return new Map(
      [...this.#listeners].flatMap(([port, { localPort }]) =>
        localPort === undefined ? [] : [[port, localPort] as const],
      ),
    );
  }

  /** Whether connections are held because the service has no endpoint. */
  get isWaitingForEndpoint(): boolean {
    return this.#heldConnections.size > 0 && this.#endpoints.length === 0;
  }

  get isInUse(): boolean {
    return this.#openSockets.size > 0;
  }

  update(ports: readonly number[], endpoints: readonly string[]): void {
    this.#endpoints = endpoints;
    for (const [port, { server }] of this.#listeners) {
      if (ports.includes(port)) continue;
      server.close();
      this.#listeners.delete(port);
    }
    for (const port of ports) if (!this.#listeners.has(port)) this.#listen(port);
    this.#proxyHeldConnections();
  }

  close(): void {
    for (const { server } of this.#listeners.values()) server.close();
    this.#listeners.clear();
    for (const socket of this.#openSockets) socket.destroy();
    for (const { timer } of this.#heldConnections) timer.cancel();
    this.#heldConnections.clear();
  }

  #listen(port: number): void {
    const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => this.#accept(socket, port));
    const listener: Listener = { server, localPort: undefined };
    this.#listeners.set(port, listener);
    server.on("error", (error) => {
      this.#context.log.warn("cannot hold connections", { service: this.#serviceName, port, reason: reasonOf(error) });
      // The next update retries. After a boot, the bridge may not exist yet.
      if (this.#listeners.get(port) === listener) this.#listeners.delete(port);
    });
    server.listen({ host: this.address, port: 0 }, () => {
      const boundAddress = server.address();
      listener.localPort = typeof boundAddress === "object" ? boundAddress?.port : undefined;
      this.#events.onListening();
    });
  }

  /**
   * Holds a connection once it sends data or stays open briefly. A port probe connects and closes without data, so it
   * does not scale the service up.
   */
  #accept(socket: Socket, port: number): void {
    socket.on("error", () => socket.destroy());
    if (this.#openSockets.size >= MAX_HELD_CONNECTIONS && this.#endpoints.length === 0)
      return void socket.resetAndDestroy();
    this.#openSockets.add(socket);
    const { clock } = this.#context;
    let isHeld = false;
    const silenceTimer = clock.after(SILENT_CLIENT_WAIT_MS, () => hold(undefined));
    const hold = (firstChunk: Buffer | undefined): void => {
      isHeld = true;
      silenceTimer.cancel();
      socket.off("data", hold);
      if (socket.destroyed || socket.readableEnded) return;
      socket.pause();
      const timer = clock.after(HOLD_TIMEOUT_MS, () => this.#timeOut(connection));
      const connection: HeldConnection = { socket, port, firstChunk, timer };
      this.#heldConnections.add(connection);
      socket.once("close", () => this.#removeHeld(connection));
      this.#proxyHeldConnections();
      if (this.isWaitingForEndpoint) this.#events.onWaiting();
    };
    socket.once("data", hold);
    socket.once("end", () => {
      if (isHeld) return;
      silenceTimer.cancel();
      socket.end();
    });
    socket.once("close", () => {
      silenceTimer.cancel();
      this.#openSockets.delete(socket);
    });
  }

  #removeHeld(connection: HeldConnection): void {
    connection.timer.cancel();
    this.#heldConnections.delete(connection);
  }

  #timeOut(connection: HeldConnection): void {
    this.#context.log.warn("no task was ready in time", { service: this.#serviceName, afterMs: HOLD_TIMEOUT_MS });
    this.#removeHeld(connection);
    connection.socket.resetAndDestroy();
  }

  /** Proxies held connections to endpoints, until `MAX_AWAITING_RESPONSE` connections are waiting for a response. */
  #proxyHeldConnections(): void {
    for (const connection of this.#heldConnections) {
      if (this.#endpoints.length === 0 || this.#awaitingResponseCount >= MAX_AWAITING_RESPONSE) return;
      this.#removeHeld(connection);
      this.#proxy(connection, 1);
    }
  }

  #proxy({ socket, port, firstChunk, timer: _timer }: HeldConnection, attempt: number): void {
    const host = this.#endpoints[this.#roundRobinIndex++ % this.#endpoints.length];
    if (host === undefined || socket.destroyed) return void socket.destroy();
    this.#awaitingResponseCount += 1;
    const upstream = connect({ host, port, allowHalfOpen: true, noDelay: true });
    let hasStoppedAwaiting = false;
    const stopAwaiting = (): void => {
      if (hasStoppedAwaiting) return;
      hasStoppedAwaiting = true;
      responseTimer.cancel();
      this.#awaitingResponseCount -= 1;
      this.#proxyHeldConnections();
    };
    const responseTimer = this.#context.clock.after(RESPONSE_TIMEOUT_MS, stopAwaiting);
    let isConnected = false;
    upstream.once("connect", () => {
      isConnected = true;
      if (firstChunk !== undefined) upstream.write(firstChunk);
      socket.pipe(upstream);
      upstream.pipe(socket);
    });
    upstream.once("data", stopAwaiting);
    upstream.on("error", () => {
      stopAwaiting();
      if (isConnected || attempt >= MAX_ATTEMPTS) return void socket.resetAndDestroy();
      this.#proxy({ socket, port, firstChunk, timer: responseTimer }, attempt + 1);
    });
    upstream.once("close", () => {
      stopAwaiting();
      if (isConnected) socket.destroySoon();
    });
    socket.once("close", () => {
      if (isConnected) upstream.destroy();
    });
  }
}
