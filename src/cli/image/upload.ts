// Uploads an image to the cluster, compressed and with progress output. Sends only the data that the coordinator lacks.
// If the connection breaks, it reconnects and resumes the upload.

import type { ImageView } from "../../contract/images.ts";
import { DavitError } from "../../core/model/errors.ts";
import { blobsOf, type ImageContent, totalBytes } from "../../core/model/image.ts";
import type { Archive } from "../../images/read-archive.ts";
import { type Bytes, gzipped } from "../../images/streams.ts";
import { type CliContext, note, pause } from "../context.ts";
import { LiveLines } from "../render/live.ts";
import { bytes } from "../render/units.ts";

/** The same level as `docker push`. */
const GZIP_LEVEL = 6;
/**
 * Delays between retries while the upload makes no progress. Their sum exceeds a restart of the coordinator, and its
 * timeout for a stalled upload.
 */
const RETRY_MS: readonly number[] = [500, 1_000, 2_000, 4_000, 8_000, 15_000, 15_000];
const PASSING: ReadonlySet<string> = new Set(["unavailable", "timeout", "conflict"]);
const SHOW_EVERY_MS = { terminal: 200, log: 10_000 } as const;

export type Pushed = ImageView & { readonly sentBytes: number };
type Target = { readonly name: string; readonly stack?: string };

export async function uploadImage(
  context: CliContext,
  archive: Archive,
  image: ImageContent,
  { name, ...scope }: Target,
): Promise<Pushed> {
  const client = await context.client();
  const blobs = blobsOf(image);
  const progress = new Progress(context, name, totalBytes(blobs));
  const told = new Set<string>();
  for (let failures = 0, leastBytes = Infinity; ; failures++) {
    try {
      const missing = await client("POST /v1/image-uploads", {
        body: { digests: blobs.map(({ digest }) => digest), ...scope },
      });
      const parts = blobs.flatMap((blob) =>
        missing.filter(({ digest }) => digest === blob.digest).map(({ offset }) => ({ ...blob, offset })),
      );
      progress.leftBytes = parts.reduce((sum, { sizeBytes, offset }) => sum + sizeBytes - offset, 0);
      if (progress.leftBytes < leastBytes) [failures, leastBytes] = [0, progress.leftBytes];
      for (const part of parts) await client.uploadBlob(part, progress.compress(archive.read(part, part.offset)));
      const view = await client("POST /v1/images", { body: { name, config: image.config.digest, ...scope } });
      progress.clear();
      return { ...view, sentBytes: progress.sentBytes };
    } catch (error) {
      progress.clear();
      const waitMs = RETRY_MS[failures];
      if (!(error instanceof DavitError) || !PASSING.has(error.code) || waitMs === undefined) throw error;
      if (!told.has(error.message)) note(context, `${name}: ${error.message}; waiting to continue`);
      told.add(error.message);
      await pause(context, waitMs);
    }
  }
}

class Progress {
  /** Uncompressed bytes still to send. */
  leftBytes = 0;
  /** Compressed bytes sent so far. */
  sentBytes = 0;
  readonly #context: CliContext;
  readonly #name: string;
  readonly #totalBytes: number;
  readonly #live: LiveLines;
  #shownMs = -Infinity;

  constructor(context: CliContext, name: string, total: number) {
    const { terminal } = context;
    this.#context = context;
    this.#name = name;
    this.#totalBytes = total;
    this.#live = new LiveLines({
      write: (text) => terminal.write("stderr", Buffer.from(text)),
      size: () => terminal.size(),
    });
  }

  async *compress(plain: Bytes): AsyncGenerator<Uint8Array> {
    for await (const piece of gzipped(this.#shown(plain), GZIP_LEVEL)) {
      this.sentBytes += piece.length;
      yield piece;
    }
  }

  clear(): void {
    this.#live.clear();
  }

  async *#shown(plain: Bytes): AsyncGenerator<Uint8Array> {
    const { nowMs, isTerminal } = this.#context;
    for await (const piece of plain) {
      if (nowMs() - this.#shownMs >= SHOW_EVERY_MS[isTerminal ? "terminal" : "log"]) {
        this.#shownMs = nowMs();
        const line = `${this.#name}: sending, ${bytes(this.leftBytes)} of ${bytes(this.#totalBytes)} left`;
        if (isTerminal) this.#live.show([line]);
        else note(this.#context, line);
      }
      this.leftBytes -= piece.length;
      yield piece;
    }
  }
}
