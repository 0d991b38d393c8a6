// Caches the JSON responses of read requests. Every commit clears the cache, so a client always sees its own writes.
// Entries also expire after 250 ms, because node measurements change without a commit.

/** Maximum number of cached responses. It is enough for all dashboard pages and the commands of a busy team. */
const MAX_ENTRIES = 256;
/** Maximum age of an entry. It limits the staleness of values that change without a commit. */
const MAX_AGE_MS = 250;

type Entry = { readonly text: string; readonly etag: string | undefined; readonly atMs: number };

export class ViewCache {
  readonly #entries = new Map<string, Entry>();
  readonly #nowMs: () => number;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  get(key: string): Entry | undefined {
    const entry = this.#entries.get(key);
    if (entry === undefined) return undefined;
    const ageMs = this.#nowMs() - entry.atMs;
    return ageMs >= 0 && ageMs < MAX_AGE_MS ? entry : undefined;
  }

  put(key: string, text: string, etag: string | undefined): void {
    if (this.#entries.size >= MAX_ENTRIES) this.#entries.clear();
    this.#entries.set(key, { text, etag, atMs: this.#nowMs() });
  }

  /** Drops all entries. Call it after every commit. */
  clear(): void {
    this.#entries.clear();
  }
}
