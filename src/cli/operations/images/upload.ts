// Uploads an image to the cluster, compressed and with progress output. Sends only the data that the coordinator lacks.
// If the connection breaks, it reconnects and resumes the upload.

import type { ImageView } from "#contract/services/images.ts";
import { DavitError } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { blobsOf, type ImageBlob, type ImageContent, totalBytes } from "#core/model/services/image.ts";
import { type ByteStream, gzipped } from "#images/streams.ts";
import { type CliContext, printInfo, delay } from "../../base/context.ts";
import { LiveLines } from "../../render/live.ts";

/** Compression level, the same as in `docker push`. */
const GZIP_LEVEL = 6;
/** Proxies limit the size of a request. With its last chunk, a piece stays below the 16 MiB of the API's other requests. */
const PIECE_BYTES = 15 * 1024 * 1024;
/**
 * Delays between retries while the upload makes no progress. Together they last longer than a coordinator restart, and
 * longer than the coordinator's timeout for a stalled upload.
 */
const RETRY_DELAYS_MS: readonly number[] = [500, 1_000, 2_000, 4_000, 8_000, 15_000, 15_000];
const TRANSIENT_ERROR_CODES: ReadonlySet<string> = new Set(["unavailable", "timeout", "conflict"]);
const PROGRESS_INTERVAL_MS = { terminal: 200, log: 10_000 } as const;

export type PushedImage = ImageView & { readonly sentBytes: number };
type Target = { readonly name: string; readonly stack?: string };
/** An image whose layers have been uploaded to the coordinator, but which has not been given its name yet. */
export type UploadedImage = Target & Pick<ImageView, "build"> & { readonly config: string; readonly sentBytes: number };

/**
 * Assigns the names to the uploaded images. Call it after all uploads, so that if one upload fails, every name still
 * refers to its previous image.
 */
export async function tagImages(
  context: CliContext,
  images: readonly UploadedImage[],
): Promise<readonly PushedImage[]> {
  const pushedImages: PushedImage[] = [];
  for (const names of Map.groupBy(images, ({ config }) => config).values())
    // With an image's first name, the coordinator copies its layers to the standby. The other names need no order.
    for (const batch of [names.slice(0, 1), names.slice(1)])
      pushedImages.push(...(await Promise.all(batch.map((image) => tagImage(context, image)))));
  return pushedImages;
}

async function tagImage(context: CliContext, { sentBytes, ...body }: UploadedImage): Promise<PushedImage> {
  const client = await context.client();
  for (let failures = 0; ; failures++) {
    try {
      const image = await client("POST /v1/images", { body });
      for (const note of image.notes ?? []) printInfo(context, note);
      return { ...image, sentBytes };
    } catch (error) {
      const waitMs = RETRY_DELAYS_MS[failures];
      if (!isTransient(error) || waitMs === undefined) throw error;
      await delay(context, waitMs);
    }
  }
}

function isTransient(error: unknown): error is DavitError {
  return error instanceof DavitError && TRANSIENT_ERROR_CODES.has(error.code);
}

export async function uploadImage(
  context: CliContext,
  archive: { read(blob: ImageBlob, offset: number): ByteStream },
  image: ImageContent,
  { name, ...scope }: Target,
): Promise<UploadedImage> {
  const client = await context.client();
  const blobs = blobsOf(image);
  const progress = new UploadProgress(context, name, totalBytes(blobs));
  const reportedErrors = new Set<string>();
  for (let failures = 0, minRemainingBytes = Infinity; ; failures++) {
    try {
      const missingBlobs = await client("POST /v1/image-uploads", {
        body: { digests: blobs.map(({ digest }) => digest), ...scope },
      });
      const parts = blobs.flatMap((blob) =>
        missingBlobs.filter(({ digest }) => digest === blob.digest).map(({ offset }) => ({ ...blob, offset })),
      );
      progress.remainingBytes = parts.reduce((sum, { sizeBytes, offset }) => sum + sizeBytes - offset, 0);
      if (progress.remainingBytes < minRemainingBytes) [failures, minRemainingBytes] = [0, progress.remainingBytes];
      for (const part of parts)
        for (const { offset, bytes } of piecesOf(archive.read(part, part.offset), part.offset, part.sizeBytes))
          await client.uploadBlob({ ...part, offset }, progress.compress(bytes));
      progress.clear();
      return { name, config: image.config.digest, ...scope, sentBytes: progress.sentBytes };
    } catch (error) {
      progress.clear();
      const waitMs = RETRY_DELAYS_MS[failures];
      if (!isTransient(error) || waitMs === undefined) throw error;
      if (!reportedErrors.has(error.message)) printInfo(context, `${name}: ${error.message}; waiting to continue`);
      reportedErrors.add(error.message);
      await delay(context, waitMs);
    }
  }
}

/** Splits the stream of a blob, which begins at `start`. Read each piece to its end before you take the next. */
function* piecesOf(
  stream: ByteStream,
  start: number,
  sizeBytes: number,
): Generator<{ readonly offset: number; readonly bytes: ByteStream }> {
  const chunks = stream[Symbol.asyncIterator]();
  const position = { offset: start, hasEnded: false };
  async function* readUntil(end: number): AsyncGenerator<Uint8Array> {
    while (position.offset < end) {
      const { done, value } = await chunks.next();
      position.hasEnded = done === true;
      if (done === true) return;
      position.offset += value.length;
      yield value;
    }
  }
  do yield { offset: position.offset, bytes: readUntil(position.offset + PIECE_BYTES) };
  while (!position.hasEnded && position.offset < sizeBytes);
}

class UploadProgress {
  /** Uncompressed bytes still to send. */
  remainingBytes = 0;
  /** Compressed bytes sent so far. */
  sentBytes = 0;
  readonly #context: CliContext;
  readonly #name: string;
  readonly #totalBytes: number;
  readonly #liveLines: LiveLines;
  #lastReportMs = -Infinity;

  constructor(context: CliContext, name: string, total: number) {
    this.#context = context;
    this.#name = name;
    this.#totalBytes = total;
    this.#liveLines = new LiveLines(context.terminal, "stderr");
  }

  async *compress(uncompressed: ByteStream): AsyncGenerator<Uint8Array> {
    for await (const chunk of gzipped(this.#reportProgress(uncompressed), GZIP_LEVEL)) {
      this.sentBytes += chunk.length;
      yield chunk;
    }
  }

  clear(): void {
    this.#liveLines.clear();
  }

  async *#reportProgress(uncompressed: ByteStream): AsyncGenerator<Uint8Array> {
    const { nowMs, isTerminal } = this.#context;
    for await (const chunk of uncompressed) {
      if (nowMs() - this.#lastReportMs >= PROGRESS_INTERVAL_MS[isTerminal ? "terminal" : "log"]) {
        this.#lastReportMs = nowMs();
        const line = `${this.#name}: sending, ${formatBytes(this.remainingBytes)} of ${formatBytes(this.#totalBytes)} left`;
        if (isTerminal) this.#liveLines.show([line]);
        else printInfo(this.#context, line);
      }
      this.remainingBytes -= chunk.length;
      yield chunk;
    }
  }
}
