// Reads the agent's frames during the handshake of a session, and converts a refusal or a timeout to an error.

import { DavitError, type ErrorCode } from "#core/base/errors.ts";
import { scaledTimeoutMs } from "#core/model/nodes/lease.ts";
import type { AgentFrame, RefuseFrame } from "#core/protocol/frames.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { ControlStream } from "#ports/node-session.ts";
import { MAX_TURN_MS } from "./loop-load.ts";

/**
 * Timeout for each of the agent's frames in the main site. An agent that takes longer is hung, and a retry is cheap. The
 * coordinator's own steps in between do not count.
 */
export const HANDSHAKE_TIMEOUT_MS = 5_000;

const ERROR_CODE_BY_REFUSAL = {
  forked_history: "forked_history",
  protocol: "not_supported",
  unauthenticated: "unauthenticated",
  superseded: "unauthenticated",
} as const satisfies Readonly<Record<RefuseFrame["code"], ErrorCode>>;

/** Buffers frames so that the handshake can await them one by one. Afterwards it forwards all frames to the session. */
export class HandshakeReader {
  /** The agent's refusal, once `next` has rejected because of it. */
  refusal: RefuseFrame | undefined;
  readonly #frames: AgentFrame[] = [];
  #closeReason: string | undefined;
  #wake: (() => void) | undefined;
  #onFrame: ((frame: AgentFrame) => void) | undefined;
  #onClose: ((reason: string) => void) | undefined;
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  #timer: Timer | undefined;

  constructor(stream: ControlStream, clock: Clock, leaseMs: number) {
    this.#clock = clock;
    this.#timeoutMs = scaledTimeoutMs(HANDSHAKE_TIMEOUT_MS, leaseMs);
    stream.onFrame((frame) => {
      if (this.#onFrame !== undefined) return this.#onFrame(frame);
      this.#frames.push(frame);
      this.#wake?.();
    });
    stream.onClose((reason) => this.#close(reason));
  }

  #close(reason: string): void {
    this.#closeReason ??= reason;
    this.#onClose?.(reason);
    this.#wake?.();
  }

  /** If the timer fires late, the answer may be waiting unread, so the agent gets its time once more. */
  #startTimeout(mayRepeat: boolean): void {
    const dueAtMs = this.#clock.bootMs() + this.#timeoutMs;
    this.#timer = this.#clock.after(this.#timeoutMs, () => {
      if (mayRepeat && this.#clock.bootMs() - dueAtMs > MAX_TURN_MS) this.#startTimeout(false);
      else this.#close(`no answer within ${Math.round(this.#timeoutMs / 1_000)} s`);
    });
  }

  async next<Type extends "challenge" | "welcome">(type: Type): Promise<Extract<AgentFrame, { type: Type }>> {
    this.#startTimeout(true);
    while (this.#frames.length === 0 && this.#closeReason === undefined)
      await new Promise<void>((resolve) => (this.#wake = resolve));
    this.#timer?.cancel();
    const frame = this.#frames.shift();
    if (frame === undefined) throw new DavitError("unavailable", `cannot connect: ${this.#closeReason ?? "closed"}`);
    if (frame.type === type) return frame as Extract<AgentFrame, { type: Type }>;
    if (frame.type === "refuse") {
      this.refusal = frame;
      throw new DavitError(ERROR_CODE_BY_REFUSAL[frame.code], `the agent refused the connection: ${frame.message}`);
    }
    throw new DavitError("invalid_input", `cannot connect: expected ${type}, got ${frame.type}`);
  }

  forwardTo(onFrame: (frame: AgentFrame) => void, onClose: (reason: string) => void): void {
    this.#onClose = onClose;
    this.#onFrame = onFrame;
    for (const frame of this.#frames.splice(0)) onFrame(frame);
    if (this.#closeReason !== undefined) onClose(this.#closeReason);
  }
}
