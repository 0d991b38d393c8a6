// Simulates TCP connections between agents over the mesh. Messages arrive in order, may be late or never arrive, and
// wait during a partition. Also simulates network probes of containers, based on which containers run.

import type { PeerFrame } from "#core/protocol/peer-frames.ts";
import type { PeerLinks, PeerStream } from "#ports/peer-links.ts";
import type { Lifetime } from "../kernel/scheduler.ts";
import type { Host } from "../world/host.ts";
import type { Simulation } from "../world/simulation.ts";

const DIAL_TIMEOUT_MS = 2_000;
const ANSWER_TIMEOUT_MS = 400;

/** An agent's listening socket. */
export type PeerListener = {
  readonly host: Host;
  readonly lifetime: Lifetime;
  readonly accept: (stream: PeerStream, from: string) => void;
};

class ConnectionEnd implements PeerStream {
  readonly host: Host;
  readonly lifetime: Lifetime;
  readonly wire: PeerConnection;
  readonly waiting: { readonly text: string; readyMs: number }[] = [];
  isCarrying = false;
  #arrived: { readonly type: string }[] = [];
  #receive: ((frame: { readonly type: string }) => void) | undefined;
  #onClose: ((reason: string) => void) | undefined;
  #closed: string | undefined;

  constructor(host: Host, lifetime: Lifetime, wire: PeerConnection) {
    this.host = host;
    this.lifetime = lifetime;
    this.wire = wire;
  }

  get isOpen(): boolean {
    return this.#closed === undefined && this.lifetime.isAlive;
  }

  send(frame: PeerFrame): void {
    if (this.isOpen) this.wire.transmit(this, JSON.stringify(frame));
  }

  receiveText(text: string): void {
    this.#arrived.push(JSON.parse(text) as { readonly type: string });
    this.#dispatch();
  }

  onFrame(receive: (frame: { readonly type: string }) => void): void {
    this.#receive = receive;
    this.#dispatch();
  }

  onClose(closed: (reason: string) => void): void {
    this.#onClose = closed;
    if (this.#closed !== undefined) closed(this.#closed);
  }

  close(reason: string): void {
    if (this.#closed !== undefined) return;
    this.end(reason);
    this.wire.handleClose(this);
  }

  end(reason: string): void {
    if (this.#closed !== undefined) return;
    this.#closed = reason;
    if (this.lifetime.isAlive) this.#onClose?.(reason);
  }

  #dispatch(): void {
    const receive = this.#receive;
    if (receive === undefined) return;
    for (const frame of this.#arrived.splice(0)) if (this.isOpen) receive(frame);
  }
}

export class PeerConnection {
  readonly #simulation: Simulation;
  readonly #ends: readonly [ConnectionEnd, ConnectionEnd];
  readonly #stopListening: () => void;

  constructor(
    simulation: Simulation,
    from: { host: Host; lifetime: Lifetime },
    to: { host: Host; lifetime: Lifetime },
  ) {
    this.#simulation = simulation;
    this.#ends = [new ConnectionEnd(from.host, from.lifetime, this), new ConnectionEnd(to.host, to.lifetime, this)];
    this.#stopListening = simulation.network.onChange(() => this.#ends.forEach((end) => this.#pump(end)));
    for (const { host } of this.#ends) host.peerConnections.add(this);
  }

  get client(): PeerStream {
    return this.#ends[0];
  }

  get server(): PeerStream {
    return this.#ends[1];
  }

  transmit(from: ConnectionEnd, text: string): void {
    const { scheduler, network } = this.#simulation;
    for (const { host } of this.#ends) host.peerFrameCount += 1;
    from.waiting.push({ text, readyMs: scheduler.nowMs + network.delayMs(this.#pathFrom(from)) });
    this.#pump(from);
  }

  /** Handles a close by one side. The other side is notified only if the path works. */
  handleClose(by: ConnectionEnd): void {
    const { scheduler, network } = this.#simulation;
    const other = this.#other(by);
    this.#unregister();
    if (!network.isOpen(this.#pathFrom(by))) return;
    scheduler.after(network.delayMs(this.#pathFrom(by)), other.lifetime, () => other.end("the connection ended"));
  }

  /** Handles the death of a machine's agent: the operating system closes its connections. */
  processEnded(host: Host): void {
    for (const end of this.#ends) if (end.host === host) this.handleClose(end);
  }

  /** Handles a power loss: the machine's unsent messages are dropped. */
  powerLost(host: Host): void {
    for (const end of this.#ends) if (end.host === host) end.waiting.length = 0;
  }

  #pump(from: ConnectionEnd): void {
    const { scheduler, network } = this.#simulation;
    const [head] = from.waiting;
    const way = this.#pathFrom(from);
    if (head === undefined || from.isCarrying || !network.isOpen(way)) return;
    from.isCarrying = true;
    const other = this.#other(from);
    scheduler.after(head.readyMs - scheduler.nowMs, undefined, () => {
      from.isCarrying = false;
      if (from.waiting[0] !== head || !network.isOpen(way)) return;
      from.waiting.shift();
      if (other.isOpen)
        scheduler.after(0, other.lifetime, () => (other.isOpen ? other.receiveText(head.text) : undefined));
      else this.#reset(from);
      this.#pump(from);
    });
  }

  /** Resets the connection of a sender whose peer has already closed. */
  #reset(from: ConnectionEnd): void {
    const { scheduler, network } = this.#simulation;
    this.#unregister();
    const back = this.#pathFrom(this.#other(from));
    if (from.isOpen && network.isOpen(back))
      scheduler.after(network.delayMs(back), from.lifetime, () => from.end("the connection was reset"));
  }

  #unregister(): void {
    this.#stopListening();
    for (const { host } of this.#ends) host.peerConnections.delete(this);
  }

  #other(end: ConnectionEnd): ConnectionEnd {
    return end === this.#ends[0] ? this.#ends[1] : this.#ends[0];
  }

  #pathFrom(from: ConnectionEnd): readonly string[] {
    return [from.host.address, this.#other(from).host.address];
  }
}

/** The peer connections of one agent process. */
export class SimPeerLinks implements PeerLinks {
  readonly #simulation: Simulation;
  readonly #host: Host;
  readonly #lifetime: Lifetime;

  constructor(simulation: Simulation, host: Host, lifetime: Lifetime) {
    this.#simulation = simulation;
    this.#host = host;
    this.#lifetime = lifetime;
  }

  async dial(address: string): Promise<PeerStream> {
    const { scheduler, network, peerListeners } = this.#simulation;
    this.#host.peerDialCount += 1;
    const target = this.#simulation.hosts.find((host) => host.meshAddress === address);
    const way = [this.#host.address, target?.address ?? ""];
    const isOpen = (): boolean => network.isOpen(way) && network.isOpen(way.toReversed());
    const delayMs = network.delayMs(way) + network.delayMs(way.toReversed());
    if (!isOpen() || target?.dropsMeshInput === true || delayMs > DIAL_TIMEOUT_MS)
      return await scheduler.later(DIAL_TIMEOUT_MS, this.#lifetime, () => refuse("no answer"));
    return await scheduler.later(delayMs, this.#lifetime, () => {
      const listener = peerListeners.get(address);
      if (listener?.lifetime.isAlive !== true || !isOpen()) return refuse("connection refused");
      const wire = new PeerConnection(this.#simulation, { host: this.#host, lifetime: this.#lifetime }, listener);
      scheduler.after(0, listener.lifetime, () => listener.accept(wire.server, this.#host.meshAddress));
      return wire.client;
    });
  }

  async listenAt(address: string, accept: PeerListener["accept"]): Promise<void> {
    const { peerListeners } = this.#simulation;
    if (peerListeners.get(address)?.lifetime !== this.#lifetime)
      peerListeners.set(address, { host: this.#host, lifetime: this.#lifetime, accept });
  }

  isReachable(address: string): Promise<boolean> {
    const { scheduler, network, hosts } = this.#simulation;
    const isThere = (): boolean =>
      hosts.some(
        (host) =>
          network.isOpen([this.#host.address, host.address]) &&
          network.isOpen([host.address, this.#host.address]) &&
          host.engine.running.some((container) => container.request?.task.address === address),
      );
    const delayMs = network.delayMs([this.#host.address, "somewhere"]) * 2;
    const isInTime = delayMs < ANSWER_TIMEOUT_MS && isThere();
    return scheduler.later(isInTime ? delayMs : ANSWER_TIMEOUT_MS, this.#lifetime, () => isInTime && isThere());
  }

  /** A host with traffic sends a packet each millisecond. */
  countOtherPackets(): number {
    return this.#host.hasMeshTraffic ? this.#simulation.nowMs : 0;
  }

  close(): void {
    for (const [address, { lifetime: life }] of this.#simulation.peerListeners)
      if (life === this.#lifetime) this.#simulation.peerListeners.delete(address);
  }
}

function refuse(reason: string): never {
  throw new Error(reason);
}
