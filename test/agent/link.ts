// Provides an in-memory control stream between a real agent session and a real coordinator session. Frames pass through
// the real codec in order. Tests can alter frames or cut either direction, which silently drops frames as a network
// would.

import { encodeFrame, FrameDecoder } from "#core/protocol/codec.ts";
import { type AgentFrame, type CoordinatorFrame, type Frame } from "#core/protocol/frames.ts";
import type { ControlStream } from "#ports/node-session.ts";
import type { AgentStream } from "#workers/agent/session/shared.ts";

class StreamEnd<Out extends Frame, In extends Frame> {
  peer: StreamEnd<In, Out> | undefined;
  isCut = false;
  closed: string | undefined;
  readonly sent: Out[] = [];
  /** Lets a test change a frame before it is sent. */
  alter: (frame: Out) => Out = (frame) => frame;
  #receive: ((frame: In) => void) | undefined;
  #onClose: (reason: string) => void = () => {};
  readonly #decoder = new FrameDecoder();
  #arrived: In[] = [];

  send(frame: Out): void {
    if (this.closed !== undefined) return;
    const altered = this.alter(frame);
    this.sent.push(altered);
    if (this.isCut) return;
    const bytes = encodeFrame(altered);
    queueMicrotask(() => this.peer?.take(bytes));
  }

  take(bytes: Uint8Array): void {
    if (this.closed !== undefined) return;
    this.#arrived.push(...(this.#decoder.push(bytes) as In[]));
    this.#deliver();
  }

  onFrame(receive: (frame: In) => void): void {
    this.#receive = receive;
    this.#deliver();
  }

  #deliver(): void {
    const receive = this.#receive;
    if (receive === undefined) return;
    for (const frame of this.#arrived.splice(0)) receive(frame);
  }

  onClose(closed: (reason: string) => void): void {
    this.#onClose = closed;
  }

  close(reason: string): void {
    this.end(reason);
    // frames that were already sent arrive first
    queueMicrotask(() => this.peer?.end(reason));
  }

  end(reason: string): void {
    if (this.closed !== undefined) return;
    this.closed = reason;
    this.#onClose(reason);
  }
}

export type Link = {
  readonly agent: AgentStream & StreamEnd<AgentFrame, CoordinatorFrame>;
  readonly coordinator: ControlStream & StreamEnd<CoordinatorFrame, AgentFrame>;
};

/** Creates both ends of a stream. */
export function createLink(): Link {
  const agent = new StreamEnd<AgentFrame, CoordinatorFrame>();
  const coordinator = new StreamEnd<CoordinatorFrame, AgentFrame>();
  agent.peer = coordinator;
  coordinator.peer = agent;
  return { agent, coordinator };
}

/**
 * Yields to the event loop until `check` returns true. Real cryptography needs this because it completes on other
 * threads.
 */
export async function until(what: string, check: () => boolean): Promise<void> {
  for (let turn = 0; turn < 100_000; turn++) {
    if (check()) return;
    await new Promise((resolve) => setImmediate(resolve));
  }
  throw new Error(`waited in vain until ${what}`);
}
