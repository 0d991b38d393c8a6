// Decodes Docker's two streaming formats. Events and pull progress are JSON lines. Logs and exec output of a container
// without a terminal are frames: [1 byte stream][3 bytes 0][4 bytes length, big endian][payload]. With a terminal, the
// output is raw and counts as stdout.

import { EngineError, type EngineFault, type LogChunk } from "../../../src/ports/container-engine.ts";

const HEADER_BYTES = 8;
/** The stream type of Docker's own errors, for example about damaged logs. */
const ENGINE_ERROR = 3;
const ENGINE_SAYS = new TextEncoder().encode("davit: the container engine says: ");
/** Docker splits payloads at 16 KiB, so a far larger length means that the data is not in this format. */
const MAX_PAYLOAD_BYTES = 64 * 1024 * 1024;

export class LogFrameDecoder {
  #rest: Uint8Array = new Uint8Array(0);

  /** Returns the complete payloads and buffers an incomplete one. Throws an EngineError on an invalid frame header. */
  push(chunk: Uint8Array): LogChunk[] {
    const bytes = this.#rest.length === 0 ? chunk : join(this.#rest, chunk);
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    const chunks: LogChunk[] = [];
    let at = 0;
    while (bytes.length - at >= HEADER_BYTES) {
      const type = view.getUint8(at);
      const length = view.getUint32(at + 4);
      if (type > 3 || length > MAX_PAYLOAD_BYTES)
        throw new EngineError("failed", "read container output: not the engine's stream format");
      if (bytes.length - at - HEADER_BYTES < length) break;
      const payload = bytes.slice(at + HEADER_BYTES, at + HEADER_BYTES + length);
      if (type === ENGINE_ERROR) chunks.push({ stream: "stderr", bytes: join(ENGINE_SAYS, payload) });
      else chunks.push({ stream: type === 2 ? "stderr" : "stdout", bytes: payload });
      at += HEADER_BYTES + length;
    }
    this.#rest = bytes.slice(at);
    return chunks;
  }
}

function join(a: Uint8Array, b: Uint8Array): Uint8Array {
  const joined = new Uint8Array(a.length + b.length);
  joined.set(a);
  joined.set(b, a.length);
  return joined;
}
/** No known Docker version sends longer lines. */
const MAX_LINE_CHARS = 4 * 1024 * 1024;

/** Yields the parsed value of each line as it arrives. Throws on a line that is not JSON. */
export async function* readJsonLines(body: AsyncIterable<Uint8Array>): AsyncGenerator<unknown> {
  const decoder = new TextDecoder();
  let rest = "";
  for await (const bytes of body) {
    rest += decoder.decode(bytes, { stream: true });
    for (let end = rest.indexOf("\n"); end !== -1; end = rest.indexOf("\n")) {
      const line = rest.slice(0, end).trim();
      rest = rest.slice(end + 1);
      if (line !== "") yield JSON.parse(line);
    }
    if (rest.length > MAX_LINE_CHARS) throw new RangeError("a line of the engine's stream is too long");
  }
  if (rest.trim() !== "") yield JSON.parse(rest);
}

/** `error` is the older form of `errorDetail.message`. */
type ProgressLine = {
  readonly status?: string;
  readonly stream?: string;
  readonly error?: string;
  readonly errorDetail?: { readonly message?: string };
};

/**
 * Returns the status in a progress line of a pull, import or load. Throws if the line reports a failure, which Docker
 * does despite HTTP status 200.
 */
export function checkProgress(
  line: unknown,
  what: string,
  faultOf: (message: string) => EngineFault = () => "failed",
): string | undefined {
  const { status, stream, error, errorDetail } = line as ProgressLine;
  // The containerd image store reports a failed unpack in an ordinary line.
  const said = errorDetail?.message ?? error ?? (stream?.startsWith("Error unpacking") === true ? stream : undefined);
  if (said !== undefined) throw new EngineError(faultOf(said), `${what}: ${said.trim()}`);
  return status;
}
