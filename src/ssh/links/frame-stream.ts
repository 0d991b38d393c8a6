// Implements the control stream, which carries protocol frames between the coordinator and an agent, on any duplex
// stream. Frames are written one at a time from a bounded queue. An overflow means that the agent has stopped reading,
// so the stream is closed and the coordinator reconnects.

import type { Duplex } from "node:stream";
import { reasonOf } from "#core/base/errors.ts";
import { encodeFrame, FrameDecoder } from "#core/protocol/codec.ts";
import { type AgentFrame, type CoordinatorFrame, MAX_QUEUED_BYTES } from "#core/protocol/frames.ts";
import { RenewalShortener } from "#core/protocol/short-renewals.ts";
import type { ControlStream } from "#ports/node-session.ts";

/**
 * Wraps a duplex stream. `connectionClosed` resolves with the reason when the underlying connection closes. `release`
 * is called once when the stream closes.
 */
export function openFrameStream(
  duplex: Duplex,
  connectionClosed = new Promise<string>(() => undefined),
  release = (): void => undefined,
): ControlStream {
  return new FrameStream(duplex, connectionClosed, release);
}

class FrameStream implements ControlStream {
  readonly #duplex: Duplex;
  readonly #release: () => void;
  readonly #decoder = new FrameDecoder();
  /** Undefined unless the agent has said that it reads short renewals. */
  #renewals: RenewalShortener | undefined;
  /**
   * Frames that wait for the current write to finish. Their total size is limited to `MAX_QUEUED_BYTES`. In addition,
   * the queue may hold one frame that is larger than this limit.
   */
  readonly #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  #hasLargeFrameQueued = false;
  #isWriting = false;
  #closeReason: string | undefined;
  #closeListener: ((reason: string) => void) | undefined;

  constructor(duplex: Duplex, connectionClosed: Promise<string>, release: () => void) {
    this.#duplex = duplex;
    this.#release = release;
    duplex.on("error", (error) => this.close(reasonOf(error)));
    duplex.once("end", () => this.#handleDuplexEnd(connectionClosed));
    duplex.once("close", () => this.#handleDuplexEnd(connectionClosed));
    void connectionClosed.then((reason) => this.close(reason));
  }

  /** True while the queue holds an oversized frame. The queue has room for only one such frame. */
  get hasPendingLargeFrame(): boolean {
    return this.#hasLargeFrameQueued;
  }

  send(frame: CoordinatorFrame): void {
    if (this.#closeReason !== undefined) return;
    const bytes = encodeFrame(this.#renewals?.shorten(frame) ?? frame);
    if (!this.#isWriting) return this.#write(bytes);
    const isLarge = bytes.length > MAX_QUEUED_BYTES;
    if (isLarge ? this.#hasLargeFrameQueued : this.#queuedBytes + bytes.length > MAX_QUEUED_BYTES) {
      return this.close(`stuck: ${this.#queuedBytes} bytes are queued and the agent is not reading`);
    }
    this.#queue.push(bytes);
    if (isLarge) this.#hasLargeFrameQueued = true;
    else this.#queuedBytes += bytes.length;
  }

  onFrame(receive: (frame: AgentFrame) => void): void {
    this.#duplex.on("data", (chunk: Uint8Array) => {
      try {
        for (const frame of this.#decoder.push(chunk)) {
          if (this.#closeReason !== undefined) return;
          if (frame.type === "challenge" && frame.readsShortRenewals === true) this.#renewals = new RenewalShortener();
          receive(frame as AgentFrame);
        }
      } catch (error) {
        this.close(reasonOf(error));
      }
    });
  }

  onClose(listener: (reason: string) => void): void {
    this.#closeListener = listener;
    if (this.#closeReason !== undefined) listener(this.#closeReason);
  }

  close(reason: string): void {
    if (this.#closeReason !== undefined) return;
    this.#closeReason = reason;
    this.#queue.length = 0;
    this.#duplex.end();
    // An SSH channel with unread data would never close, and its connection lives on.
    this.#duplex.resume().destroy();
    this.#release();
    this.#closeListener?.(reason);
  }

  /** Closes with the underlying connection's close reason if there is one, because it is more specific. */
  #handleDuplexEnd(connectionClosed: Promise<string>): void {
    const fallbackReason = new Promise<string>((resolve) => setImmediate(() => resolve("the agent closed the stream")));
    void Promise.race([connectionClosed, fallbackReason]).then((reason) => this.close(reason));
  }

  #write(bytes: Uint8Array): void {
    this.#isWriting = true;
    this.#duplex.write(bytes, () => {
      this.#isWriting = false;
      const next = this.#queue.shift();
      if (next === undefined || this.#closeReason !== undefined) return;
      if (next.length > MAX_QUEUED_BYTES) this.#hasLargeFrameQueued = false;
      else this.#queuedBytes -= next.length;
      this.#write(next);
    });
  }
}
