// Limits the rate at which streams send to one node. The streams take turns in small slices, so a short request is not
// held up by a large upload.

import type { Duplex } from "node:stream";
import type { Clock } from "#ports/clock.ts";
import { wrapChannel, writeTo } from "../connection/wrap-channel.ts";

/** A slice takes this long at the allowed rate. */
const SLICE_MS = 100;

export class BandwidthLimit {
  readonly #clock: Pick<Clock, "bootMs" | "sleep">;
  readonly #bitsPerSecond: () => number | undefined;
  /** The time from which the next slice may be sent. */
  #freeAtMs = 0;

  /** `bitsPerSecond` is read for each slice, so a new limit also applies to open streams. Undefined is unlimited. */
  constructor(clock: Pick<Clock, "bootMs" | "sleep">, bitsPerSecond: () => number | undefined) {
    this.#clock = clock;
    this.#bitsPerSecond = bitsPerSecond;
  }

  /** Returns a stream that reads from the channel unchanged, and writes to it within the limit. */
  wrap(channel: Duplex): Duplex {
    const stream = wrapChannel(channel, (_, bytes) => this.#send(channel, bytes, () => stream.destroyed));
    return stream;
  }

  async #send(channel: Duplex, bytes: Uint8Array, isClosed: () => boolean): Promise<void> {
    for (let rest = bytes; rest.length > 0 && !isClosed();) {
      const bytesPerMs = (this.#bitsPerSecond() ?? Infinity) / 8_000;
      const slice = rest.subarray(0, Math.min(rest.length, Math.ceil(bytesPerMs * SLICE_MS)));
      const nowMs = this.#clock.bootMs();
      const startMs = Math.max(nowMs, this.#freeAtMs);
      this.#freeAtMs = startMs + slice.length / bytesPerMs;
      if (startMs > nowMs) await this.#clock.sleep(Math.round(startMs - nowMs));
      await writeTo(channel, slice);
      rest = rest.subarray(slice.length);
    }
  }
}
