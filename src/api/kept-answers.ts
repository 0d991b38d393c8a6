// Implements the Idempotency-Key header for POST and PUT: a request that is repeated with the same key gets the
// response of the first one, even while that is in progress. Responses are cached per token id, because token names can
// be reused. The cache is bounded and in memory, so it covers lost responses and early retries, but not a restart of
// the coordinator.

import { createHash } from "node:crypto";
import { DavitError } from "../core/model/errors.ts";
import type { ApiContext } from "./context.ts";
import { problemResponse } from "./errors.ts";

const KEPT_MS = 600_000;
const MAX_KEY_LENGTH = 255;
/**
 * Size limit of the whole cache, including a fixed overhead per entry. Most responses are under 1 KiB; that of a large
 * deploy has a few hundred KiB.
 */
const MAX_KEPT_BYTES = 32 * 1_048_576;
const ENTRY_BYTES = 1_024;

type Kept = { readonly status: number; readonly headers: [string, string][]; readonly body: string };
type Entry = {
  readonly bodyHash: string;
  readonly atMs: number;
  readonly answer: Promise<Kept | undefined>;
  /** 0 while the request is in progress. Such an entry is never evicted. */
  bytes: number;
};
type OfCaller = { readonly entries: Map<string, Entry>; bytes: number };

export class KeptAnswers {
  readonly #nowMs: () => number;
  readonly #maxBytes: number;
  readonly #callers = new Map<string, OfCaller>();
  #bytes = 0;

  constructor(nowMs: () => number, maxBytes: number = MAX_KEPT_BYTES) {
    this.#nowMs = nowMs;
    this.#maxBytes = maxBytes;
  }

  /** Returns the cached response, or runs `next` and caches its response. The request must already be authorized. */
  async answer(c: ApiContext, body: Uint8Array, next: () => Promise<void>): Promise<Response | undefined> {
    const key = c.req.header("idempotency-key");
    if (key === undefined || (c.req.method !== "POST" && c.req.method !== "PUT")) {
      await next();
      return undefined;
    }
    if (key === "" || key.length > MAX_KEY_LENGTH)
      throw new DavitError("invalid_input", `invalid Idempotency-Key: it must have 1–${MAX_KEY_LENGTH} characters`);
    const { pathname, search } = new URL(c.req.url);
    const id = JSON.stringify([c.req.method, pathname, search, key]);
    const bodyHash = createHash("sha256").update(body).digest("hex");
    this.#forgetOld();
    const caller = c.get("actor").id;
    // If the first request fails with a transient error, one of the waiting requests runs instead, and the others wait
    // for that one.
    for (let known = this.#find(caller, id); known !== undefined; known = this.#find(caller, id)) {
      if (known.bodyHash !== bodyHash) return usedKey();
      const kept = await known.answer;
      if (kept !== undefined) return new Response(kept.body, { status: kept.status, headers: kept.headers });
    }
    await this.#run(c, caller, id, bodyHash, next);
    return undefined;
  }

  async #run(c: ApiContext, caller: string, id: string, bodyHash: string, next: () => Promise<void>): Promise<void> {
    const { promise: answer, resolve } = Promise.withResolvers<Kept | undefined>();
    const entry: Entry = { bodyHash, atMs: this.#nowMs(), answer, bytes: 0 };
    const own = this.#callers.get(caller) ?? { entries: new Map<string, Entry>(), bytes: 0 };
    this.#callers.set(caller, own);
    own.entries.set(id, entry);
    let kept: Kept | undefined;
    try {
      await next();
      kept = await keepable(c.res);
    } finally {
      if (kept === undefined) this.#drop(caller, id);
      else {
        entry.bytes = ENTRY_BYTES + id.length + kept.body.length;
        own.bytes += entry.bytes;
        this.#bytes += entry.bytes;
        this.#makeRoom();
      }
      resolve(kept);
    }
  }

  #find(caller: string, id: string): Entry | undefined {
    return this.#callers.get(caller)?.entries.get(id);
  }

  #drop(caller: string, id: string): void {
    const own = this.#callers.get(caller);
    const entry = own?.entries.get(id);
    if (own === undefined || entry === undefined) return;
    own.entries.delete(id);
    own.bytes -= entry.bytes;
    this.#bytes -= entry.bytes;
    if (own.entries.size === 0) this.#callers.delete(caller);
  }

  #forgetOld(): void {
    const nowMs = this.#nowMs();
    for (const [caller, { entries }] of this.#callers)
      for (const [id, { atMs, bytes }] of entries) {
        if (nowMs - atMs < KEPT_MS) break;
        if (bytes > 0) this.#drop(caller, id);
      }
  }

  /**
   * Evicts the oldest responses of the caller who uses the most bytes, so that one caller cannot push out the entries
   * of others.
   */
  #makeRoom(): void {
    while (this.#bytes > this.#maxBytes) {
      const [most] = [...this.#callers].sort(([, a], [, b]) => b.bytes - a.bytes);
      const oldest = most?.[1].entries.entries().find(([, { bytes }]) => bytes > 0);
      if (most === undefined || oldest === undefined) return;
      this.#drop(most[0], oldest[0]);
    }
  }
}

function usedKey(): Response {
  return problemResponse(
    new DavitError("conflict", "the Idempotency-Key was already used with another body", {
      wayOut: "use a new key for a new request",
    }),
  );
}

/** Returns the response in its cached form, or undefined for streams and transient failures, which are not cached. */
async function keepable(response: Response): Promise<Kept | undefined> {
  const isStream = response.headers.get("content-type")?.startsWith("text/event-stream") === true;
  if (isStream || response.status >= 500 || response.status === 429) return undefined;
  return { status: response.status, headers: [...response.headers], body: await response.clone().text() };
}
