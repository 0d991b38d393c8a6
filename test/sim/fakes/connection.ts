// Simulates the SSH control connection between coordinator and agent, with the real frame codec. Messages arrive in
// order, but may be late or never arrive. During a partition they wait until it heals or one side closes: the
// coordinator after missed keep-alives, the agent only when it is notified, which can be much later.

import { reasonOf } from "#core/base/errors.ts";
import { encodeFrame, FrameDecoder } from "#core/protocol/codec.ts";
import type { AgentFrame, CoordinatorFrame, Frame } from "#core/protocol/frames.ts";
import { MAX_QUEUED_BYTES } from "#core/protocol/frames.ts";
import type { ControlStream } from "#ports/node-session.ts";
import type { AgentStream } from "#workers/agent/session/shared.ts";
import type { Lifetime } from "../kernel/scheduler.ts";
import type { Network } from "./network.ts";

/** As in src/ssh: the connection fails after three missed keep-alives, 1.5 s apart. */
const KEEP_ALIVE_MS = 1_500;
const MAX_MISSED_KEEP_ALIVES = 3;
/** The number of received frames that are kept for `repeat`. */
const KEPT_FRAMES = 30;
/** Frames that open or close a session or transfer a config are never repeated. */
const NEVER_REPEATED: ReadonlySet<string> = new Set([
  "challenge",
  "open",
  "welcome",
  "refuse",
  "bye",
  "config",
  "configUnavailable",
  "configRequest",
]);
/** The longest delay until TCP retransmits after a partition has healed. */
const RETRY_MS = 1_000;
/** A connection to an edge node outlasts long partitions. TCP doubles its delay meanwhile, up to this limit. */
const MAX_RETRY_MS = 120_000;

type Message = { readonly bytes: Uint8Array; readonly what: string; readyMs: number };
export type Side = "coordinator" | "agent";
/** Called for each frame when it arrives. */
export type FrameObserver = (side: Side, frame: Frame) => void;

/** One direction of a connection: a queue of messages, of which the first is in transit. */
class MessageQueue {
  readonly way: readonly string[];
  readonly messages: Message[] = [];
  bytes = 0;
  isCarrying = false;
  lastMs = 0;

  constructor(way: readonly string[]) {
    this.way = way;
  }
}

class ConnectionEnd<Out extends Frame, In extends Frame> {
  readonly side: Side;
  readonly #lifetime: Lifetime;
  readonly #connection: Connection;
  readonly #decoder = new FrameDecoder();
  #receive: ((frame: In) => void) | undefined;
  #onClose: (reason: string) => void = () => {};
  #arrived: In[] = [];
  readonly #recentFrames: In[] = [];
  #closed: string | undefined;

  constructor(side: Side, lifetime: Lifetime, connection: Connection) {
    this.side = side;
    this.#lifetime = lifetime;
    this.#connection = connection;
  }

  get isOpen(): boolean {
    return this.#closed === undefined && this.#lifetime.isAlive;
  }

  get lifetime(): Lifetime {
    return this.#lifetime;
  }

  get hasPendingLargeFrame(): boolean {
    return this.#connection.isLargeWaiting(this.side);
  }

  send(frame: Out): void {
    if (this.isOpen) this.#connection.transmit(this.side, encodeFrame(frame), frame.type);
  }

  receiveBytes(bytes: Uint8Array): void {
    if (!this.isOpen) return;
    try {
      const frames = this.#decoder.push(bytes) as In[];
      for (const frame of frames) this.#connection.observer(this.side, frame);
      this.#arrived.push(...frames);
    } catch (error) {
      this.close(reasonOf(error));
    }
    this.#dispatch();
  }

  onFrame(receive: (frame: In) => void): void {
    this.#receive = receive;
    this.#dispatch();
  }

  #dispatch(): void {
    const receive = this.#receive;
    if (receive === undefined) return;
    for (const frame of this.#arrived.splice(0)) {
      if (!this.isOpen) return;
      if (!NEVER_REPEATED.has(frame.type)) this.#recentFrames.push(frame);
      if (this.#recentFrames.length > KEPT_FRAMES) this.#recentFrames.shift();
      receive(frame);
    }
  }

  /** Delivers the most recently received frames again, in the same order. */
  repeat(): void {
    for (const frame of this.#recentFrames.slice()) {
      if (!this.isOpen) return;
      this.#connection.observer(this.side, frame);
      this.#receive?.(frame);
    }
  }

  onClose(closed: (reason: string) => void): void {
    this.#onClose = closed;
    if (this.#closed !== undefined) closed(this.#closed);
  }

  /** Closes the connection from this side. */
  close(reason: string): void {
    if (this.#closed !== undefined) return;
    this.end(reason);
    this.#connection.handleClose(this.side, reason);
  }

  /** Ends this side because the transport closed. */
  end(reason: string): void {
    if (this.#closed !== undefined) return;
    this.#closed = reason;
    if (this.#lifetime.isAlive) this.#onClose(reason);
  }
}

export class Connection {
  readonly #network: Network;
  readonly #ends: {
    readonly coordinator: ConnectionEnd<CoordinatorFrame, AgentFrame>;
    readonly agent: ConnectionEnd<AgentFrame, CoordinatorFrame>;
  };
  readonly #flows: Readonly<Record<Side, MessageQueue>>;
  readonly #stopListening: () => void;
  readonly observer: FrameObserver;
  /** Set for the connection to an edge node, whose keep-alives scale with its lease. */
  edgeLeaseMs: number | undefined;
  #brokenSinceMs: number | undefined;
  #isOver = false;

  /** `way` lists the addresses on the path from the coordinator to the agent's host. */
  constructor(
    network: Network,
    way: readonly string[],
    lives: Readonly<Record<Side, Lifetime>>,
    observer: FrameObserver,
  ) {
    this.#network = network;
    this.observer = observer;
    this.#flows = { coordinator: new MessageQueue(way), agent: new MessageQueue(way.toReversed()) };
    this.#ends = {
      coordinator: new ConnectionEnd("coordinator", lives.coordinator, this),
      agent: new ConnectionEnd("agent", lives.agent, this),
    };
    this.#stopListening = network.onChange(() => this.#handleNetworkChange());
  }

  get coordinator(): ControlStream {
    return this.#ends.coordinator;
  }

  get agent(): AgentStream {
    return this.#ends.agent;
  }

  /** Stops following the network if neither side is open any more. Returns whether that is so. */
  releaseIfEnded(): boolean {
    if (this.#ends.coordinator.isOpen || this.#ends.agent.isOpen) return false;
    this.#stopListening();
    return true;
  }

  /** Delivers the last frames to each side again, like a resend after a missing acknowledgement. */
  repeat(): void {
    for (const side of ["coordinator", "agent"] as const) {
      const end = this.#ends[side];
      this.#network.scheduler.after(0, end.lifetime, () => end.repeat());
    }
  }

  isLargeWaiting(side: Side): boolean {
    return this.#flows[side].messages.some(({ bytes }, at) => at > 0 && bytes.length > MAX_QUEUED_BYTES);
  }

  /** Queues bytes that one side sends. */
  transmit(side: Side, bytes: Uint8Array, what: string): void {
    const flow = this.#flows[side];
    if (side === "coordinator" && exceedsQueueLimit([...flow.messages.map((one) => one.bytes), bytes])) {
      this.#ends.coordinator.close(`stuck: ${flow.bytes} bytes are queued and the agent is not reading`);
      return;
    }
    const sentMs = this.#network.scheduler.nowMs + this.#network.transferMs(flow.way, flow.bytes + bytes.length);
    flow.messages.push({ bytes, what, readyMs: sentMs + this.#network.delayMs(flow.way) });
    flow.bytes += bytes.length;
    this.#pump(side);
  }

  #pump(side: Side): void {
    const flow = this.#flows[side];
    const [head] = flow.messages;
    if (head === undefined || flow.isCarrying || !this.#network.isOpen(flow.way)) return;
    const { scheduler } = this.#network;
    flow.isCarrying = true;
    const other = this.#ends[side === "coordinator" ? "agent" : "coordinator"];
    scheduler.after(head.readyMs - scheduler.nowMs, undefined, () => {
      flow.isCarrying = false;
      // The message was lost in transit. It is resent when the path works again.
      if (!this.#network.isOpen(flow.way)) return;
      flow.messages.shift();
      flow.bytes -= head.bytes.length;
      // Messages for a paused process wait in its socket, in order.
      if (other.isOpen) scheduler.after(0, other.lifetime, () => this.#deliver(other, head));
      else this.#reset(side);
      this.#pump(side);
    });
  }

  #deliver(
    end: ConnectionEnd<CoordinatorFrame, AgentFrame> | ConnectionEnd<AgentFrame, CoordinatorFrame>,
    { bytes }: Message,
  ): void {
    const at = this.#network.chance.below(40 * bytes.length);
    if (at === 0 || at >= bytes.length) return end.receiveBytes(bytes);
    // A byte stream has no frame boundaries, so sometimes deliver a frame in two pieces.
    end.receiveBytes(bytes.subarray(0, at));
    end.receiveBytes(bytes.subarray(at));
  }

  /** Handles a close by one side. The other side is notified if the path works, and otherwise later or never. */
  handleClose(side: Side, reason: string): void {
    if (this.#isOver) return;
    this.#isOver = true;
    const { scheduler, chance } = this.#network;
    const flow = this.#flows[side];
    const other = this.#ends[side === "coordinator" ? "agent" : "coordinator"];
    const notifyPeer = (): void => {
      const stop = this.#network.onChange(() => attempt());
      const attempt = (): void => {
        if (!this.#network.isOpen(flow.way)) return;
        stop();
        // Messages that were sent earlier arrive first.
        const waitMs = Math.max(...flow.messages.map((message) => message.readyMs - scheduler.nowMs), 0);
        scheduler.after(waitMs + this.#network.delayMs(flow.way), other.lifetime, () => {
          scheduler.after(0, other.lifetime, () => other.end(reason));
          this.#stopListening();
        });
      };
      attempt();
    };
    // Without a notification the connection is half-open until a new one replaces it.
    if (this.#network.isOpen(flow.way) || chance.happens(0.5)) notifyPeer();
    else this.#stopListening();
  }

  /** Handles the end of a process. The other side sees a closed stream, provided that the machine is still up. */
  processEnded(side: Side): void {
    this.handleClose(side, side === "agent" ? "the agent closed the stream" : "the connection ended");
  }

  /** Resets the connection of a sender whose peer has already closed. */
  #reset(side: Side): void {
    const sender = this.#ends[side];
    const way = this.#flows[side].way.toReversed();
    if (!sender.isOpen || !this.#network.isOpen(way)) return;
    this.#network.scheduler.after(this.#network.delayMs(way), sender.lifetime, () =>
      sender.end("the connection was reset"),
    );
  }

  #handleNetworkChange(): void {
    const { scheduler, chance } = this.#network;
    const isOpen = this.#isOpenBothWays();
    if (isOpen) {
      // A rebooted machine has lost its old connections.
      for (const side of ["coordinator", "agent"] as const)
        if (!this.#ends[side].lifetime.isAlive) this.processEnded(side);
      if (this.#brokenSinceMs === undefined) return;
      const brokenMs = scheduler.nowMs - this.#brokenSinceMs;
      const retryMs = this.edgeLeaseMs === undefined ? RETRY_MS : Math.min(brokenMs, MAX_RETRY_MS);
      this.#brokenSinceMs = undefined;
      for (const side of ["coordinator", "agent"] as const) {
        const [head] = this.#flows[side].messages;
        if (head !== undefined) head.readyMs = Math.max(head.readyMs, scheduler.nowMs + chance.fraction() * retryMs);
        this.#pump(side);
      }
      return;
    }
    for (const side of ["coordinator", "agent"] as const) this.#pump(side);
    if (this.#brokenSinceMs !== undefined) return;
    const sinceMs = scheduler.nowMs;
    this.#brokenSinceMs = sinceMs;
    const { coordinator } = this.#ends;
    const [intervalMs, maxMissed] =
      this.edgeLeaseMs === undefined ? [KEEP_ALIVE_MS, MAX_MISSED_KEEP_ALIVES] : [this.edgeLeaseMs / 2, 2];
    scheduler.after(intervalMs * (maxMissed + chance.fraction()), coordinator.lifetime, () => {
      if (this.#brokenSinceMs === sinceMs) coordinator.close(`no answer to ${maxMissed} keep-alives`);
    });
  }

  #isOpenBothWays(): boolean {
    return this.#network.isOpen(this.#flows.coordinator.way) && this.#network.isOpen(this.#flows.agent.way);
  }
}

/**
 * Applies the limit of src/ssh/links/frame-stream.ts: apart from the frame being written, one large frame may wait along with
 * the small ones.
 */
function exceedsQueueLimit([_written, ...waiting]: readonly Uint8Array[]): boolean {
  const small = waiting.filter(({ length }) => length <= MAX_QUEUED_BYTES);
  return waiting.length - small.length > 1 || small.reduce((sum, { length }) => sum + length, 0) > MAX_QUEUED_BYTES;
}
