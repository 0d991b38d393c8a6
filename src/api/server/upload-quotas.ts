// Counts each token's uploaded layers that belong to no image yet. An upload that would exceed the token's limit is
// refused before a byte is read. The layers are deleted when the token expires or is revoked. The counts are in memory.
// So after a restart, older layers count against no token. Like the layers of any interrupted push, they are deleted
// after a day.

import { isAllowed, stackOfScopes } from "#auth/roles.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { limitSettingsOf } from "#core/commands/access/limits.ts";
import { formatAmount, limitHint, limitOf, LIMITS } from "#core/model/access/limits.ts";
import { blobsOf, type ImageBlob } from "#core/model/services/image.ts";
import { UPLOAD_RETENTION_MS } from "#images/blob-store.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { Backend } from "../backend/backend.ts";
import type { Actor } from "./context.ts";
import type { OpenStreams } from "./open-streams.ts";

const CHECK_INTERVAL_MS = 5_000;
/** Each file counts as at least this much, so that small files cannot use up the disk's inodes. */
const MIN_FILE_BYTES = 1024 * 1024;

type PendingFile = { readonly bytes: number; readonly atMs: number };
type Uploader = {
  readonly actor: Actor;
  /** The token's running and interrupted uploads, by digest. These files are the token's alone. */
  readonly partials: Map<string, PendingFile>;
  /** The complete layers that the token's pushes need, by digest. Other pushes and images may share them. */
  readonly layers: Map<string, PendingFile>;
};

type QuotaOptions = { readonly clock: Pick<Clock, "after">; readonly log: Log };

export class UploadQuotas {
  readonly #backend: Pick<Backend, "world" | "revision" | "nowMs" | "blobs">;
  readonly #streams: Pick<OpenStreams, "tokenErrorOf">;
  readonly #options: QuotaOptions;
  readonly #uploaders = new Map<string, Uploader>();
  #inImages: { readonly revision: number; readonly digests: ReadonlySet<string> } | undefined;
  #isCheckScheduled = false;

  constructor(
    backend: Pick<Backend, "world" | "revision" | "nowMs" | "blobs">,
    streams: Pick<OpenStreams, "tokenErrorOf">,
    options: QuotaOptions,
  ) {
    this.#backend = backend;
    this.#streams = streams;
    this.#options = options;
  }

  /** Runs an upload. Its declared size counts against the quota while it runs. Afterwards, the stored bytes count. */
  async run(actor: Actor, blob: ImageBlob, upload: () => Promise<void>): Promise<void> {
    const { blobs } = this.#backend;
    const { digest } = blob;
    this.#checkLimit(actor, blob);
    // The store refuses a second request for a running upload. That request must not change the first request's count.
    if (blobs.isReceiving(digest, actor.id)) return await upload();
    const running = { bytes: blob.sizeBytes, atMs: this.#backend.nowMs() };
    this.#uploaderOf(actor).partials.set(digest, running);
    try {
      await upload();
    } finally {
      await this.countReusedLayers(actor, [digest]);
      const bytes = await blobs.partialSizeOf(digest, actor.id);
      const { partials } = this.#uploaderOf(actor);
      if (partials.get(digest) === running) this.#record(partials, digest, bytes);
    }
  }

  /** Counts the stored layers that a push reuses. They are kept for the push even if their image is removed. */
  async countReusedLayers(actor: Actor, digests: readonly string[]): Promise<void> {
    for (const digest of new Set(digests)) {
      const bytes = await this.#backend.blobs.sizeOf(digest);
      this.#record(this.#uploaderOf(actor).layers, digest, bytes);
    }
  }

  /**
   * Stops counting the layers that the token's push has made part of an image. From now on they are kept only while an
   * image uses them, unless another token's push needs them too.
   */
  async finishPush(actor: Actor, blobs: readonly ImageBlob[]): Promise<void> {
    for (const { digest } of blobs) this.#uploaders.get(actor.id)?.layers.delete(digest);
    await this.#backend.blobs.markPushFinished(blobs.filter(({ digest }) => !this.#isNeededByPush(digest)));
  }

  usage(): readonly { readonly actor: Actor; readonly bytes: number }[] {
    return [...this.#uploaders.values()].map((one) => ({ actor: one.actor, bytes: this.#pendingBytes(one) }));
  }

  /** Throws `too_large` if the upload would exceed the token's limit. Admins are exempt: they could raise the limit. */
  #checkLimit(actor: Actor, { digest, sizeBytes }: ImageBlob): void {
    if (isAllowed(actor.scopes, "api:admin")) return;
    const stack = stackOfScopes(actor.scopes);
    const limit = limitOf(limitSettingsOf(this.#backend.world().state), "uploads", stack);
    const bytes = this.#pendingBytes(this.#uploaderOf(actor), digest) + Math.max(sizeBytes, MIN_FILE_BYTES);
    if (bytes <= limit) return;
    throw new DavitError(
      "too_large",
      `the token '${actor.name}' would have ${formatAmount("uploads", bytes)} ${LIMITS.uploads.noun}, and the limit is ${formatAmount("uploads", limit)}`,
      { hint: limitHint("uploads", bytes, stack) },
    );
  }

  /** `resumedDigest` names an upload that the caller counts itself. */
  #pendingBytes({ partials, layers }: Uploader, resumedDigest?: string): number {
    const inImages = this.#digestsInImages();
    return [
      ...[...partials].filter(([digest]) => digest !== resumedDigest),
      ...[...layers].filter(([digest]) => !inImages.has(digest)),
    ].reduce((sum, [, { bytes }]) => sum + Math.max(bytes, MIN_FILE_BYTES), 0);
  }

  #isNeededByPush(digest: string): boolean {
    return this.#uploaders.values().some(({ layers }) => layers.has(digest));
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

  #record(files: Map<string, PendingFile>, digest: string, bytes: number | undefined): void {
    if (bytes === undefined) files.delete(digest);
    else files.set(digest, { bytes, atMs: this.#backend.nowMs() });
  }

  #uploaderOf(actor: Actor): Uploader {
    const uploader = this.#uploaders.get(actor.id) ?? { actor, partials: new Map(), layers: new Map() };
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
    for (const [id, { actor, partials, layers }] of this.#uploaders) {
      const isTokenInvalid = this.#streams.tokenErrorOf(actor) !== undefined;
      const isAbandoned = ({ atMs }: PendingFile): boolean =>
        isTokenInvalid || this.#backend.nowMs() - atMs > UPLOAD_RETENTION_MS;
      for (const [digest, file] of partials) {
        if (!isAbandoned(file) || blobs.isReceiving(digest, id)) continue;
        partials.delete(digest);
        await blobs.discardPartial(digest, id);
      }
      for (const [digest, file] of layers) {
        if (!isAbandoned(file)) continue;
        layers.delete(digest);
        if (isTokenInvalid && !this.#isNeededByPush(digest) && !this.#digestsInImages().has(digest))
          await blobs.discard(digest);
      }
      if (partials.size + layers.size === 0) this.#uploaders.delete(id);
    }
  }
}
