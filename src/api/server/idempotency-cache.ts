// Implements the Idempotency-Key header for POST and PUT: a request that is repeated with the same key gets the
// response of the first request, even if the first request is still in progress. Responses are cached per token id,
// because token names can be reused. The cache is bounded and in memory, so it covers lost responses and early retries,
// but not a restart of the coordinator.

import { createHash } from "node:crypto";
import type { Problem } from "#contract/base/problem.ts";
import { DavitError } from "#core/base/errors.ts";
import type { ApiContext } from "./context.ts";
import { problemResponse } from "./errors.ts";

const TTL_MS = 600_000;
const MAX_KEY_LENGTH = 255;
/**
 * Size limit of the whole cache, including a fixed overhead per entry. Most responses are under 1 KiB; the response to
 * a large deploy is a few hundred KiB.
 */
const MAX_CACHE_BYTES = 32 * 1_048_576;
const ENTRY_OVERHEAD_BYTES = 1_024;

type CachedResponse = { readonly status: number; readonly headers: [string, string][]; readonly body: string };
type Entry = {
  readonly bodyHash: string;
  readonly atMs: number;
  readonly response: Promise<CachedResponse | undefined>;
  /** The size of the cached response. It is 0 while the request is in progress, and the entry is then never evicted. */
  bytes: number;
};
type CallerCache = { readonly entries: Map<string, Entry>; bytes: number };

export class IdempotencyCache {
  readonly #nowMs: () => number;
  readonly #maxBytes: number;
  readonly #callers = new Map<string, CallerCache>();
  #bytes = 0;

  constructor(nowMs: () => number, maxBytes: number = MAX_CACHE_BYTES) {
    this.#nowMs = nowMs;
    this.#maxBytes = maxBytes;
  }

  /**
   * Returns the cached response if there is one. Otherwise runs `next`, caches its response and returns undefined. The
   * request must already be authorized.
   */
  async handle(c: ApiContext, body: Uint8Array, next: () => Promise<void>): Promise<Response | undefined> {
    const key = c.req.header("idempotency-key");
    if (key === undefined || (c.req.method !== "POST" && c.req.method !== "PUT")) {
      await next();
      return undefined;
    }
    if (key === "" || key.length > MAX_KEY_LENGTH)
      throw new DavitError("invalid_input", `invalid Idempotency-Key: it must have 1–${MAX_KEY_LENGTH} characters`);
    const { pathname, search } = new URL(c.req.url);
    const entryKey = JSON.stringify([c.req.method, pathname, search, key]);
    const bodyHash = createHash("sha256").update(body).digest("hex");
    this.#evictExpired();
    const caller = c.get("actor").id;
    // If the first request fails with a transient error, the next waiting request runs instead, and the remaining
    // requests wait for its response.
    for (let existing = this.#find(caller, entryKey); existing !== undefined; existing = this.#find(caller, entryKey)) {
      if (existing.bodyHash !== bodyHash) return keyConflictResponse();
      const cached = await existing.response;
      if (cached !== undefined) return new Response(cached.body, { status: cached.status, headers: cached.headers });
    }
    await this.#runAndCache(c, caller, entryKey, bodyHash, next);
    return undefined;
  }

  async #runAndCache(
    c: ApiContext,
    caller: string,
    id: string,
    bodyHash: string,
    next: () => Promise<void>,
  ): Promise<void> {
    const { promise: response, resolve } = Promise.withResolvers<CachedResponse | undefined>();
    const entry: Entry = { bodyHash, atMs: this.#nowMs(), response, bytes: 0 };
    const callerCache = this.#callers.get(caller) ?? { entries: new Map<string, Entry>(), bytes: 0 };
    this.#callers.set(caller, callerCache);
    callerCache.entries.set(id, entry);
    let cached: CachedResponse | undefined;
    try {
      await next();
      cached = await toCachedResponse(c.res);
    } finally {
      if (cached === undefined) this.#delete(caller, id);
      else {
        entry.bytes = ENTRY_OVERHEAD_BYTES + id.length + cached.body.length;
        callerCache.bytes += entry.bytes;
        this.#bytes += entry.bytes;
        this.#evictOverLimit();
      }
      resolve(cached);
    }
  }

  #find(caller: string, id: string): Entry | undefined {
    return this.#callers.get(caller)?.entries.get(id);
  }

  #delete(caller: string, id: string): void {
    const callerCache = this.#callers.get(caller);
    const entry = callerCache?.entries.get(id);
    if (callerCache === undefined || entry === undefined) return;
    callerCache.entries.delete(id);
    callerCache.bytes -= entry.bytes;
    this.#bytes -= entry.bytes;
    if (callerCache.entries.size === 0) this.#callers.delete(caller);
  }

  #evictExpired(): void {
    const nowMs = this.#nowMs();
    for (const [caller, { entries }] of this.#callers)
      for (const [id, { atMs, bytes }] of entries) {
        if (nowMs - atMs < TTL_MS) break;
        if (bytes > 0) this.#delete(caller, id);
      }
  }

  /**
   * Evicts the oldest responses of the caller who uses the most bytes, so that one caller cannot push out the entries
   * of others.
   */
  #evictOverLimit(): void {
    while (this.#bytes > this.#maxBytes) {
      const [largestCaller] = [...this.#callers].sort(([, a], [, b]) => b.bytes - a.bytes);
      const oldest = largestCaller?.[1].entries.entries().find(([, { bytes }]) => bytes > 0);
      if (largestCaller === undefined || oldest === undefined) return;
      this.#delete(largestCaller[0], oldest[0]);
    }
  }
}

function keyConflictResponse(): Response {
  return problemResponse(
    new DavitError("conflict", "the Idempotency-Key was already used with another body", {
      hint: "use a new key for a new request",
    }),
  );
}

/**
 * Returns the response in its cached form. Streams and transient failures are not cached, and neither is a refusal for
 * dangers, because the request is then repeated with consent.
 */
async function toCachedResponse(response: Response): Promise<CachedResponse | undefined> {
  const isStream = response.headers.get("content-type")?.startsWith("text/event-stream") === true;
  if (isStream || response.status >= 500 || response.status === 429) return undefined;
  const body = await response.clone().text();
  if (response.status === 409 && (JSON.parse(body) as Problem).dangers !== undefined) return undefined;
  return { status: response.status, headers: [...response.headers], body };
}
