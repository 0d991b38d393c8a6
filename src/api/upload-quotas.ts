// Counts each token's uploaded layers that belong to no image yet. An upload that would exceed the token's limit is
// refused before a byte is read. The layers are deleted when the token expires or is revoked. The counts are in memory.
// So after a restart, older layers count against no token. Like the layers of any interrupted push, they are deleted
// after a day.

import { isAllowed, stackOfScopes } from "../auth/roles.ts";
import { limitSettingsOf } from "../core/commands/limits.ts";
import { DavitError, reasonOf } from "../core/model/errors.ts";
import { blobsOf, type ImageBlob } from "../core/model/image.ts";
import { formatAmount, limitHint, limitOf, LIMITS } from "../core/model/limits.ts";
import { UPLOAD_RETENTION_MS } from "../images/blob-store.ts";
import type { Backend } from "./backend.ts";
import type { Actor } from "./context.ts";
import type { ApiOptions } from "./dependencies.ts";
import type { OpenStreams } from "./open-streams.ts";

const CHECK_INTERVAL_MS = 5_000;
/** Each file counts as at least this much, so that small files cannot use up the disk's inodes. */
const MIN_FILE_BYTES = 1024 * 1024;

type PendingFile = { readonly bytes: number; readonly atMs: number };
type Uploader = { readonly actor: Actor; readonly files: Map<string, PendingFile> };

export class UploadQuotas {
  readonly #backend: Pick<Backend, "world" | "revision" | "nowMs" | "blobs">;
  readonly #streams: Pick<OpenStreams, "tokenErrorOf">;
  readonly #options: Pick<ApiOptions, "clock" | "log">;
  readonly #uploaders = new Map<string, Uploader>();
  #inImages: { readonly revision: number; readonly digests: ReadonlySet<string> } | undefined;
  #isCheckScheduled = false;

  constructor(
    backend: Pick<Backend, "world" | "revision" | "nowMs" | "blobs">,
    streams: Pick<OpenStreams, "tokenErrorOf">,
    options: Pick<ApiOptions, "clock" | "log">,
  ) {
    this.#backend = backend;
    this.#streams = streams;
    this.#options = options;
  }

  /** Runs an upload. Its declared size counts against the quota while it runs. Afterwards, the stored bytes count. */
  async run(actor: Actor, blob: ImageBlob, upload: () => Promise<void>): Promise<void> {
    this.#checkLimit(actor, blob);
    const { files } = this.#uploaderOf(actor);
    const running = { bytes: blob.sizeBytes, atMs: this.#backend.nowMs() };
    // The store refuses a second request for a running upload. That request must not change the first request's count.
    if (this.#backend.blobs.isReceiving(blob.digest)) return await upload();
    files.set(blob.digest, running);
    try {
      await upload();
    } finally {
      const bytes = await this.#backend.blobs.storedBytes(blob.digest);
      if (files.get(blob.digest) === running) this.#record(actor, blob.digest, bytes);
    }
  }

  /** Counts the stored layers that a push reuses. They are kept for the push even if their image is removed. */
  async countReusedLayers(actor: Actor, digests: readonly string[]): Promise<void> {
    const { blobs } = this.#backend;
    for (const digest of new Set(digests)) {
      const bytes = await blobs.sizeOf(digest);
      if (bytes !== undefined && !blobs.isReceiving(digest)) this.#record(actor, digest, bytes);
    }
  }

  /** Stops counting layers that have become part of an image. */
  release(blobs: readonly ImageBlob[]): void {
    for (const { files } of this.#uploaders.values())
      for (const { digest } of blobs) if (!this.#backend.blobs.isReceiving(digest)) files.delete(digest);
  }

  usage(): readonly { readonly actor: Actor; readonly bytes: number }[] {
    return [...this.#uploaders.values()].map(({ actor, files }) => ({ actor, bytes: this.#pendingBytes(files) }));
  }

  /** Throws `too_large` if the upload would exceed the token's limit. Admins are exempt: they could raise the limit. */
  #checkLimit(actor: Actor, { digest, sizeBytes }: ImageBlob): void {
    if (isAllowed(actor.scopes, "api:admin")) return;
    const stack = stackOfScopes(actor.scopes);
    const limit = limitOf(limitSettingsOf(this.#backend.world().state), "uploads", stack);
    const others = [...(this.#uploaders.get(actor.id)?.files ?? [])].filter(([other]) => other !== digest);
    const bytes = this.#pendingBytes(others) + Math.max(sizeBytes, MIN_FILE_BYTES);
    if (bytes <= limit) return;
    throw new DavitError(
      "too_large",
      `the token '${actor.name}' would have ${formatAmount("uploads", bytes)} ${LIMITS.uploads.noun}, and the limit is ${formatAmount("uploads", limit)}`,
      { hint: limitHint("uploads", bytes, stack) },
    );
  }

  #pendingBytes(files: Iterable<readonly [string, PendingFile]>): number {
    const inImages = this.#digestsInImages();
    return [...files]
      .filter(([digest]) => !inImages.has(digest) || this.#backend.blobs.isReceiving(digest))
      .reduce((sum, [, { bytes }]) => sum + Math.max(bytes, MIN_FILE_BYTES), 0);
  }

  /**
   * Returns the digests of the files that belong to an image. The result is cached, because the method is called for
   * each file or token. The cache lasts only until the state changes, because a push can finish between two calls.
   */
  #digestsInImages(): ReadonlySet<string> {
    const revision = this.#backend.revision();
    if (this.#inImages?.revision !== revision) {
      const blobs = [...this.#backend.world().state.image.values()].flatMap(blobsOf);
      this.#inImages = { revision, digests: new Set(blobs.map(({ digest }) => digest)) };
    }
    return this.#inImages.digests;
  }

  #record(actor: Actor, digest: string, bytes: number | undefined): void {
    const { files } = this.#uploaderOf(actor);
    if (bytes === undefined) files.delete(digest);
    else files.set(digest, { bytes, atMs: this.#backend.nowMs() });
  }

  #uploaderOf(actor: Actor): Uploader {
    const uploader = this.#uploaders.get(actor.id) ?? { actor, files: new Map() };
    this.#uploaders.set(actor.id, uploader);
    if (!this.#isCheckScheduled) this.#scheduleCheck();
    return uploader;
  }

  #scheduleCheck(): void {
    this.#isCheckScheduled = this.#uploaders.size > 0;
    if (!this.#isCheckScheduled) return;
    const { clock, log } = this.#options;
    clock.after(CHECK_INTERVAL_MS, () => {
      this.#dropAbandonedUploads()
        .catch((error: unknown) => log.warn("cannot delete the uploads of a token", { reason: reasonOf(error) }))
        .finally(() => this.#scheduleCheck());
    });
  }

  /** Deletes the files of expired or revoked tokens, unless an image or another push needs them. */
  async #dropAbandonedUploads(): Promise<void> {
    const { blobs } = this.#backend;
    for (const [id, { actor, files }] of this.#uploaders) {
      const isTokenInvalid = this.#streams.tokenErrorOf(actor) !== undefined;
      for (const [digest, { atMs }] of files) {
        const isExpired = this.#backend.nowMs() - atMs > UPLOAD_RETENTION_MS;
        if (blobs.isReceiving(digest) || !(isTokenInvalid || isExpired)) continue;
        files.delete(digest);
        const isUsedByOtherPush = [...this.#uploaders.values()].some((other) => other.files.has(digest));
        if (isTokenInvalid && !isUsedByOtherPush && !this.#digestsInImages().has(digest)) await blobs.discard(digest);
      }
      if (files.size === 0) this.#uploaders.delete(id);
    }
  }
}
