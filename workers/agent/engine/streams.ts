// The two formats in which the engine streams. Events and progress of pulls are JSON texts, one per line. Logs and exec of a container without
// a terminal are frames: [1 byte stream][3 bytes 0][4 bytes length, big endian][payload]. With a terminal the bytes come raw, as stdout.

import { EngineError, type EngineFault, type LogChunk } from "../../../src/ports/container-engine.ts";

const HEADER_BYTES = 8;
/** A stream of the engine's own: why it cannot give the rest, such as logs that are damaged. */
const ENGINE_ERROR = 3;
const ENGINE_SAYS = new TextEncoder().encode("davit: the container engine says: ");
/** Docker cuts at 16 KiB; anything far larger is not this format. */
const MAX_PAYLOAD_BYTES = 64 * 1024 * 1024;

export class LogFrameDecoder {
  #rest: Uint8Array = new Uint8Array(0);

  /** Whole payloads so far. A payload in parts waits for its end. Throws EngineError on what cannot be a frame. */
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
/** A line longer than this is not from an engine that we know. */
const MAX_LINE_CHARS = 4 * 1024 * 1024;

/** Each line's value, as it comes. Throws on a line that is not JSON. */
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

/** `error` is the older name of what `errorDetail` says. */
type ProgressLine = {
  readonly status?: string;
  readonly stream?: string;
  readonly error?: string;
  readonly errorDetail?: { readonly message?: string };
};

/** The status in a line of a pull, an import or a load. Throws if the line tells of a failure: the HTTP status was 200 all the same. */
export function checkProgress(
  line: unknown,
  what: string,
  faultOf: (message: string) => EngineFault = () => "failed",
): string | undefined {
  const { status, stream, error, errorDetail } = line as ProgressLine;
  // containerd's store tells of a failed unpacking in an ordinary line
  const said = errorDetail?.message ?? error ?? (stream?.startsWith("Error unpacking") === true ? stream : undefined);
  if (said !== undefined) throw new EngineError(faultOf(said), `${what}: ${said.trim()}`);
  return status;
}
