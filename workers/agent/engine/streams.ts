// Decodes Docker's two streaming formats. Events and pull progress are JSON lines. Logs and exec output of a container
// without a terminal are frames: [1 byte stream][3 bytes 0][4 bytes length, big endian][payload]. With a terminal, the
// output is raw and counts as stdout.

import { concatBytes } from "#core/base/bytes.ts";
import { EngineError, type EngineErrorKind, type LogChunk } from "#ports/container-engine.ts";

const HEADER_BYTES = 8;
/** The stream type of Docker's own errors, for example about damaged logs. */
const ENGINE_ERROR_STREAM = 3;
const ENGINE_ERROR_PREFIX = new TextEncoder().encode("davit: the container engine says: ");
/**
 * The largest accepted payload length. It is far above the 16 KiB at which Docker splits payloads, so a larger length
 * means that the data is not in the frame format.
 */
const MAX_PAYLOAD_BYTES = 64 * 1024 * 1024;

export class LogFrameDecoder {
  #buffered: Uint8Array = new Uint8Array(0);

  /** Returns the complete payloads and buffers an incomplete one. Throws an EngineError on an invalid frame header. */
  push(chunk: Uint8Array): LogChunk[] {
    const bytes = this.#buffered.length === 0 ? chunk : concatBytes([this.#buffered, chunk]);
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    const chunks: LogChunk[] = [];
    let offset = 0;
    while (bytes.length - offset >= HEADER_BYTES) {
      const type = view.getUint8(offset);
      const length = view.getUint32(offset + 4);
      if (type > 3 || length > MAX_PAYLOAD_BYTES)
        throw new EngineError("failed", "cannot read the container's output: it is not in the engine's stream format");
      if (bytes.length - offset - HEADER_BYTES < length) break;
      const payload = bytes.slice(offset + HEADER_BYTES, offset + HEADER_BYTES + length);
      if (type === ENGINE_ERROR_STREAM)
        chunks.push({ stream: "stderr", bytes: concatBytes([ENGINE_ERROR_PREFIX, payload]) });
      else chunks.push({ stream: type === 2 ? "stderr" : "stdout", bytes: payload });
      offset += HEADER_BYTES + length;
    }
    this.#buffered = bytes.slice(offset);
    return chunks;
  }
}

/** Maximum length of a JSON line. No known Docker version sends longer lines. */
const MAX_LINE_CHARS = 4 * 1024 * 1024;

/** Yields the parsed value of each line as it arrives. Throws on a line that is not JSON. */
export async function* readJsonLines(body: AsyncIterable<Uint8Array>): AsyncGenerator<unknown> {
  const decoder = new TextDecoder();
  let buffered = "";
  for await (const bytes of body) {
    buffered += decoder.decode(bytes, { stream: true });
    for (let end = buffered.indexOf("\n"); end !== -1; end = buffered.indexOf("\n")) {
      const line = buffered.slice(0, end).trim();
      buffered = buffered.slice(end + 1);
      if (line !== "") yield JSON.parse(line);
    }
    if (buffered.length > MAX_LINE_CHARS) throw new RangeError("a line of the engine's stream is too long");
  }
  if (buffered.trim() !== "") yield JSON.parse(buffered);
}

/** `error` is the older form of `errorDetail.message`. */
type ProgressLine = {
  readonly status?: string;
  readonly id?: string;
  readonly progressDetail?: { readonly current?: number };
  readonly stream?: string;
  readonly error?: string;
  readonly errorDetail?: { readonly message?: string };
};

/**
 * Reads a progress line of a pull, import or load. Returns how much of a layer has arrived, if the line says that. Throws
 * if the line reports a failure. Docker reports such failures with HTTP status 200.
 */
export function parseProgressOrThrow(
  line: unknown,
  description: string,
  classifyError: (message: string) => EngineErrorKind = () => "failed",
): { readonly id: string; readonly receivedBytes: number } | undefined {
  const { status, id = "", progressDetail, stream, error, errorDetail } = line as ProgressLine;
  // The containerd image store reports a failed unpack in an ordinary line.
  const errorMessage =
    errorDetail?.message ?? error ?? (stream?.startsWith("Error unpacking") === true ? stream : undefined);
  if (errorMessage !== undefined)
    throw new EngineError(classifyError(errorMessage), `${description}: ${errorMessage.trim()}`);
  return status === "Downloading" ? { id, receivedBytes: progressDetail?.current ?? 0 } : undefined;
}

/**
 * Returns a function that tells whether the next line of a pull shows progress. The containerd store repeats each layer's
 * line ten times a second, even if no byte arrives. Some versions have no count for the extraction, which can take long.
 */
export function createProgressCheck(): (line: unknown) => boolean {
  const states = new Map<string, string>();
  return (line) => {
    const { id = "", status, progressDetail } = line as ProgressLine;
    const [before, now] = [states.get(id), `${status} ${progressDetail?.current}`];
    states.set(id, now);
    return now !== before || status === "Extracting";
  };
}
