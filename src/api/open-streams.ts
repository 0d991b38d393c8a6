// Tracks the open event streams and exec sessions of each caller and enforces their limits. Tokens are rechecked every
// second, so the streams of a revoked or expired token end within a second.

import { whyEnded } from "../auth/user-tokens.ts";
import { DavitError } from "../core/model/errors.ts";
import type { Clock } from "../ports/clock.ts";
import type { Backend } from "./backend.ts";
import type { Actor } from "./context.ts";
import { Limit, MAX_STREAMS } from "./limits.ts";

const CHECK_MS = 1_000;
/**
 * Buffer limit for all streams of one caller together. Each stream also has its own limit, but 64 unread streams must
 * not use a gigabyte.
 */
const MAX_WAITING_BYTES = 64 * 1_048_576;

export type OpenStream = {
  /** Called once if the caller's token becomes invalid while the stream is open. */
  readonly end: (why: DavitError) => void;
  /** Returns the bytes that are buffered in memory because the receiver has not read them. */
  readonly waitingBytes: () => number;
};
type Entry = { readonly actor: Actor; readonly stream: OpenStream };

export class OpenStreams {
  readonly #backend: Pick<Backend, "world" | "nowMs">;
  readonly #clock: Pick<Clock, "after">;
  readonly #open = new Set<Entry>();
  readonly #limit = new Limit(
    MAX_STREAMS,
    (name, max) =>
      new DavitError("too_many", `too many streams: ${name} already has ${max} open`, { wayOut: "close some of them" }),
  );
  #isWatching = false;

  constructor(backend: Pick<Backend, "world" | "nowMs">, clock: Pick<Clock, "after">) {
    this.#backend = backend;
    this.#clock = clock;
  }

  /**
   * Registers a stream and returns a function that unregisters it. Throws `too_many` if the caller has too many
   * streams.
   */
  open(actor: Actor, stream: OpenStream): () => void {
    const giveBack = this.#limit.take(actor);
    const open = { actor, stream };
    this.#open.add(open);
    if (!this.#isWatching) this.#watch();
    return () => {
      this.#open.delete(open);
      giveBack();
    };
  }

  /** Whether a caller's streams together exceed the buffer limit. If so, the stream that is growing must be closed. */
  isTooMuchWaiting({ id }: Actor): boolean {
    let bytes = 0;
    for (const { actor, stream } of this.#open) if (actor.id === id) bytes += stream.waitingBytes();
    return bytes > MAX_WAITING_BYTES;
  }

  /** Returns an error if the token of an authenticated caller has become invalid, otherwise undefined. */
  refusalOf({ id, name, scopes }: Actor): DavitError | undefined {
    if (id === "socket" || id === "anybody") return undefined;
    const record = this.#backend.world().state.userToken.get(id);
    const why = whyEnded(record, scopes.join(" "), this.#backend.nowMs());
    if (why === undefined) return undefined;
    return new DavitError("unauthenticated", `the token '${name}' ${why}`, {
      wayOut: "an admin creates a new one with `davit token create`",
    });
  }

  /** Schedules the next token check while any stream is open. */
  #watch(): void {
    this.#isWatching = this.#open.size > 0;
    if (this.#isWatching) this.#clock.after(CHECK_MS, () => (this.#check(), this.#watch()));
  }

  #check(): void {
    for (const open of this.#open) {
      const why = this.refusalOf(open.actor);
      if (why === undefined) continue;
      this.#open.delete(open);
      open.stream.end(why);
    }
  }
}
