// Encodes and decodes control frames as newline-delimited JSON, with a limit on the line length. Pure except for its
// own buffer and caches.

import { DavitError } from "../model/errors.ts";
import type { Routes } from "../model/routes.ts";
import { type Frame, MAX_FRAME_BYTES, type RoutesFrame } from "./frames.ts";

type RoutesSection = Routes["sections"][string];

const encoder = new TextEncoder();

/** Caches encoded routes frames, because the same frames are sent to every node. */
const encodedRoutes = new WeakMap<RoutesFrame, Uint8Array>();
/** Caches encoded sections, because nodes with different routes often need the same sections. */
const encodedSections = new WeakMap<RoutesSection, Uint8Array>();

/** Encodes one frame for the wire. */
export function encodeFrame(frame: Frame): Uint8Array {
  if (frame.type === "routes") return once(encodedRoutes, frame, encodeRoutes);
  return encoder.encode(`${JSON.stringify(frame)}\n`);
}

/** Encodes a routes section for the wire, and caches the result. */
export function encodeSection(section: RoutesSection): Uint8Array {
  return once(encodedSections, section, (one) => encoder.encode(JSON.stringify(one)));
}

function once<Thing extends object>(
  made: WeakMap<Thing, Uint8Array>,
  thing: Thing,
  encode: (thing: Thing) => Uint8Array,
): Uint8Array {
  const known = made.get(thing);
  if (known !== undefined) return known;
  const bytes = encode(thing);
  made.set(thing, bytes);
  return bytes;
}

/** Produces the same JSON as for any other frame, but reuses the cached encodings of its sections. */
function encodeRoutes({ delta: { put, ...delta }, ...frame }: RoutesFrame): Uint8Array {
  const parts: Uint8Array[] = [];
  for (const [key, section] of Object.entries(put)) {
    parts.push(encoder.encode(`${parts.length === 0 ? "" : ","}${JSON.stringify(key)}:`), encodeSection(section));
  }
  const [before, after] = [JSON.stringify(frame).slice(0, -1), JSON.stringify(delta).slice(1)];
  return joined([encoder.encode(`${before},"delta":{"put":{`), ...parts, encoder.encode(`},${after}}\n`)]);
}

function joined(parts: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(parts.reduce((bytes, part) => bytes + part.length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

/**
 * Buffers bytes and returns complete frames. Throws `too_large` or `invalid_input`, after which the stream must be
 * closed.
 */
export class FrameDecoder {
  #pending: Uint8Array[] = [];
  #pendingBytes = 0;
  readonly #decoder = new TextDecoder("utf-8", { fatal: true });
  readonly #maxBytes: number;

  constructor(maxBytes: number = MAX_FRAME_BYTES) {
    this.#maxBytes = maxBytes;
  }

  push(chunk: Uint8Array): Frame[] {
    const frames: Frame[] = [];
    let from = 0;
    for (let end = chunk.indexOf(10); end !== -1; end = chunk.indexOf(10, from)) {
      this.#keep(chunk.subarray(from, end));
      frames.push(this.#take());
      from = end + 1;
    }
    this.#keep(chunk.slice(from));
    return frames;
  }

  #keep(part: Uint8Array): void {
    this.#pendingBytes += part.length;
    if (this.#pendingBytes > this.#maxBytes) {
      throw new DavitError("too_large", `cannot read control stream: a frame is larger than ${this.#maxBytes} bytes`);
    }
    if (part.length > 0) this.#pending.push(part);
  }

  #take(): Frame {
    const line = joined(this.#pending);
    this.#pending = [];
    this.#pendingBytes = 0;
    try {
      const value: unknown = JSON.parse(this.#decoder.decode(line));
      if (typeof value === "object" && value !== null && typeof (value as { type?: unknown }).type === "string")
        return value as Frame;
    } catch (cause) {
      throw new DavitError("invalid_input", "cannot read control stream: a line is not JSON", { cause });
    }
    throw new DavitError("invalid_input", "cannot read control stream: a frame has no type");
  }
}
