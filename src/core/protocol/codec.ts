// Encodes and decodes control frames as newline-delimited JSON, with a limit on the line length. Pure except for its
// own buffer and caches.

import { concatBytes } from "../base/bytes.ts";
import { DavitError } from "../base/errors.ts";
import type { Routes } from "../model/network/routes.ts";
import { type Frame, MAX_FRAME_BYTES, type RoutesFrame } from "./frames.ts";
import { RenewalExpander, type ShortRenewal } from "./short-renewals.ts";
import { frameFromWire, frameToWire } from "./wire-names.ts";

type RoutesSection = Routes["sections"][string];

const encoder = new TextEncoder();

/**
 * Caches encoded routes frames (the network configuration for nodes), because the same frames are sent to every node.
 */
const encodedRoutes = new WeakMap<RoutesFrame, Uint8Array>();
/** Caches encoded sections, because nodes with different routes often need the same sections. */
const encodedSections = new WeakMap<RoutesSection, Uint8Array>();

/** Encodes one frame for the wire. */
export function encodeFrame(frame: Frame | ShortRenewal): Uint8Array {
  if (frame.type === "routes") return encodeCached(encodedRoutes, frame, encodeRoutes);
  return encoder.encode(`${JSON.stringify(frame.type === "again" ? frame : frameToWire(frame))}\n`);
}

/** Encodes a routes section for the wire, and caches the result. */
export function encodeSection(section: RoutesSection): Uint8Array {
  return encodeCached(encodedSections, section, (uncached) => encoder.encode(JSON.stringify(uncached)));
}

function encodeCached<Value extends object>(
  cache: WeakMap<Value, Uint8Array>,
  value: Value,
  encode: (value: Value) => Uint8Array,
): Uint8Array {
  const cached = cache.get(value);
  if (cached !== undefined) return cached;
  const bytes = encode(value);
  cache.set(value, bytes);
  return bytes;
}

/** Produces the same JSON as for any other frame, but reuses the cached encodings of its sections. */
function encodeRoutes({ delta: { put: sections, ...delta }, ...frame }: RoutesFrame): Uint8Array {
  const parts: Uint8Array[] = [];
  for (const [key, section] of Object.entries(sections)) {
    parts.push(encoder.encode(`${parts.length === 0 ? "" : ","}${JSON.stringify(key)}:`), encodeSection(section));
  }
  // Cut the closing brace from the frame's JSON and the opening brace from the delta's, to put the sections between.
  const [frameStart, deltaEnd] = [JSON.stringify(frame).slice(0, -1), JSON.stringify(delta).slice(1)];
  return concatBytes([encoder.encode(`${frameStart},"delta":{"put":{`), ...parts, encoder.encode(`},${deltaEnd}}\n`)]);
}

/**
 * Buffers bytes and returns complete frames. Throws `too_large` or `invalid_input`, after which the stream must be
 * closed.
 */
export class FrameDecoder {
  #pending: Uint8Array[] = [];
  #pendingBytes = 0;
  readonly #decoder = new TextDecoder("utf-8", { fatal: true });
  readonly #renewals = new RenewalExpander();
  readonly #maxBytes: number;

  constructor(maxBytes: number = MAX_FRAME_BYTES) {
    this.#maxBytes = maxBytes;
  }

  push(chunk: Uint8Array): Frame[] {
    const frames: Frame[] = [];
    let start = 0;
    for (let end = chunk.indexOf(10); end !== -1; end = chunk.indexOf(10, start)) {
      this.#appendPending(chunk.subarray(start, end));
      frames.push(this.#renewals.expand(this.#parseLine()));
      start = end + 1;
    }
    // Copy the rest, because the caller may reuse the chunk. `slice` would not copy a Buffer.
    if (start < chunk.length) this.#appendPending(new Uint8Array(chunk.subarray(start)));
    return frames;
  }

  #appendPending(part: Uint8Array): void {
    this.#pendingBytes += part.length;
    if (this.#pendingBytes > this.#maxBytes) {
      throw new DavitError("too_large", `cannot read control stream: a frame is larger than ${this.#maxBytes} bytes`);
    }
    if (part.length > 0) this.#pending.push(part);
  }

  #parseLine(): Frame {
    const line = this.#pending.length === 1 ? this.#pending[0] : concatBytes(this.#pending);
    this.#pending = [];
    this.#pendingBytes = 0;
    try {
      const value: unknown = JSON.parse(this.#decoder.decode(line));
      if (typeof value === "object" && value !== null && typeof (value as { type?: unknown }).type === "string")
        return frameFromWire(value as { readonly type: string });
    } catch (cause) {
      throw new DavitError("invalid_input", "cannot read control stream: a line is not JSON", { cause });
    }
    throw new DavitError("invalid_input", "cannot read control stream: a frame has no type");
  }
}
