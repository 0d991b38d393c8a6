// Tracks each caller's event streams, exec sessions, uploads and exports, and enforces their limits. Tokens are
// rechecked every second, so the streams of a revoked or expired token end within a second.

import { invalidationReason } from "#auth/user-tokens.ts";
import { DavitError } from "#core/base/errors.ts";
import type { Clock } from "#ports/clock.ts";
import type { Backend } from "../backend/backend.ts";
import type { Actor } from "./context.ts";
import { PerCallerLimit, MAX_STREAMS } from "./limits.ts";

const TOKEN_CHECK_INTERVAL_MS = 1_000;
/**
 * Buffer limit for all streams of one caller together. Each stream also has its own limit, but with only that limit, 64
 * unread streams could use a gigabyte.
 */
const MAX_BUFFERED_BYTES = 64 * 1_048_576;

export type OpenStream = {
  /** Called once if the caller's token becomes invalid while the stream is open. */
  readonly end: (reason: DavitError) => void;
  /** Returns the bytes that are buffered in memory because the receiver has not read them. */
  readonly bufferedBytes: () => number;
};
type Entry = { readonly actor: Actor; readonly stream: OpenStream };

export class OpenStreams {
  readonly #backend: Pick<Backend, "world" | "nowMs">;
  readonly #clock: Pick<Clock, "after">;
  readonly #entries = new Set<Entry>();
  readonly #limit = new PerCallerLimit(
    MAX_STREAMS,
    (name, max) =>
      new DavitError("too_many", `too many streams: ${name} already has ${max} open`, { hint: "close some of them" }),
  );
  #isCheckScheduled = false;

  constructor(backend: Pick<Backend, "world" | "nowMs">, clock: Pick<Clock, "after">) {
    this.#backend = backend;
    this.#clock = clock;
  }

  /**
   * Registers a stream and returns a function that unregisters it. Throws `too_many` if the caller has too many
   * streams.
   */
  open(actor: Actor, stream: OpenStream): () => void {
    const release = this.#limit.acquire(actor);
    const entry = { actor, stream };
    this.#entries.add(entry);
    if (!this.#isCheckScheduled) this.#scheduleCheck();
    return () => {
      this.#entries.delete(entry);
      release();
    };
  }

  /** Passes on an upload, and throws once the caller's token is invalid, even if no data is arriving. */
  async *whileAuthorized<Chunk>(actor: Actor, chunks: AsyncGenerator<Chunk>): AsyncGenerator<Chunk> {
    let next = Promise.withResolvers<IteratorResult<Chunk>>();
    const close = this.open(actor, { end: (reason) => next.reject(reason), bufferedBytes: () => 0 });
    try {
      for (;;) {
        chunks.next().then(next.resolve, next.reject);
        const { done, value } = await next.promise;
        if (done === true) return;
        yield value;
        const tokenError = this.tokenErrorOf(actor);
        if (tokenError !== undefined) throw tokenError;
        next = Promise.withResolvers();
      }
    } finally {
      close();
      // Not awaited, because the source may be waiting for data that never comes.
      chunks.return(undefined).catch(() => undefined);
    }
  }

  /** Whether a caller's streams together exceed the buffer limit. If so, the stream that is growing must be closed. */
  isOverBufferLimit({ id }: Actor): boolean {
    let bytes = 0;
    for (const { actor, stream } of this.#entries) if (actor.id === id) bytes += stream.bufferedBytes();
    return bytes > MAX_BUFFERED_BYTES;
  }

  /**
   * Returns an error if the caller's token has become invalid, otherwise undefined. Callers on the Unix socket
   * ("socket") and anonymous callers ("anybody") have no token.
   */
  tokenErrorOf({ id, name, scopes }: Actor): DavitError | undefined {
    if (id === "socket" || id === "anybody") return undefined;
    const record = this.#backend.world().state.userToken.get(id);
    const reason = invalidationReason(record, scopes.join(" "), this.#backend.nowMs());
    if (reason === undefined) return undefined;
    return new DavitError("unauthenticated", `the token '${name}' ${reason}`, {
      hint: "an admin creates a new one with `davit token create`",
    });
  }

  /** Schedules the next token check while any stream is open. */
  #scheduleCheck(): void {
    this.#isCheckScheduled = this.#entries.size > 0;
    if (this.#isCheckScheduled)
      this.#clock.after(TOKEN_CHECK_INTERVAL_MS, () => (this.#endUnauthorizedStreams(), this.#scheduleCheck()));
  }

  #endUnauthorizedStreams(): void {
    for (const entry of this.#entries) {
      const error = this.tokenErrorOf(entry.actor);
      if (error === undefined) continue;
      this.#entries.delete(entry);
      entry.stream.end(error);
    }
  }
}
