// Splits the tar archive of `restic dump` into its entries, as it arrives. tar-stream would change names that are not
// UTF-8. So a name is a string with one character for each byte.

import { DavitError } from "#core/base/errors.ts";
import {
  BLOCK_BYTES,
  isZeroBlock,
  MAX_METADATA_BYTES,
  parseHeader,
  parsePax,
  type PaxRecords,
  type TarEntry,
} from "#core/volumes/tar-header.ts";

/** The type of an entry that has the long or unusual fields of the next one. */
const PAX_TYPE = "x";

export type WriteBytes = (bytes: Uint8Array) => Promise<void>;

export class DumpedArchive {
  readonly #onEntry: (entry: TarEntry) => Promise<WriteBytes | undefined>;
  #step: "header" | "pax" | "content" | "end" = "header";
  #leftBytes = BLOCK_BYTES;
  #parts: Uint8Array[] = [];
  #pax: PaxRecords = new Map();
  #writeContent: WriteBytes | undefined;

  /** `onEntry` may return a function, which then gets the entry's content with its padding. */
  constructor(onEntry: (entry: TarEntry) => Promise<WriteBytes | undefined>) {
    this.#onEntry = onEntry;
  }

  get isComplete(): boolean {
    return this.#step === "end";
  }

  async push(chunk: Uint8Array): Promise<void> {
    for (let offset = 0; offset < chunk.length && !this.isComplete;) {
      const part = chunk.subarray(offset, offset + this.#leftBytes);
      offset += part.length;
      this.#leftBytes -= part.length;
      if (this.#step === "content") await this.#writeContent?.(part);
      else this.#parts.push(part);
      while (this.#leftBytes === 0) await this.#finishStep(Buffer.concat(this.#parts.splice(0)));
    }
  }

  async #finishStep(bytes: Buffer): Promise<void> {
    const step = this.#step;
    [this.#step, this.#leftBytes] = ["header", BLOCK_BYTES];
    if (step === "pax") this.#pax = parsePax(bytes, "latin1");
    if (step !== "header") return;
    if (isZeroBlock(bytes)) return void (this.#step = "end");
    const entry = parseHeader(bytes, this.#pax, "latin1");
    const isPax = entry.type === PAX_TYPE;
    if (!(entry.sizeBytes >= 0 && entry.sizeBytes <= (isPax ? MAX_METADATA_BYTES : Number.MAX_SAFE_INTEGER)))
      throw new DavitError("unavailable", "restic has written a damaged tar archive");
    this.#pax = new Map();
    this.#step = isPax ? "pax" : "content";
    this.#leftBytes = Math.ceil(entry.sizeBytes / BLOCK_BYTES) * BLOCK_BYTES;
    if (!isPax) this.#writeContent = await this.#onEntry(entry);
  }
}
