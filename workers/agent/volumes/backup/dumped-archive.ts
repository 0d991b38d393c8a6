// Splits the tar archive of `restic dump` into its entries, as it arrives. tar-stream would change names that are not
// UTF-8. So a name is a string with one character for each byte.

import { DavitError } from "#core/base/errors.ts";
import { parseNumber } from "#core/volumes/tar-validation.ts";
import { type Attributes, BLOCK_BYTES } from "../../copy/tar-headers.ts";

/** The type of an entry that has the long or unusual fields of the next one. */
const PAX_TYPE = "x";
/** Real ones have a few kilobytes, with extended attributes. */
const MAX_PAX_BYTES = 16 * 1024 * 1024;

export type DumpedEntry = Attributes & {
  readonly type: string;
  readonly name: string;
  readonly target: string;
  readonly sizeBytes: number;
};
export type WriteBytes = (bytes: Uint8Array) => Promise<void>;

export class DumpedArchive {
  readonly #onEntry: (entry: DumpedEntry) => Promise<WriteBytes | undefined>;
  #step: "header" | "pax" | "content" | "end" = "header";
  #leftBytes = BLOCK_BYTES;
  #parts: Uint8Array[] = [];
  #pax: ReadonlyMap<string, string> = new Map();
  #writeContent: WriteBytes | undefined;

  /** `onEntry` may return a function, which then gets the entry's content with its padding. */
  constructor(onEntry: (entry: DumpedEntry) => Promise<WriteBytes | undefined>) {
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
    if (step === "pax") this.#pax = parsePax(bytes.toString("latin1"));
    if (step !== "header") return;
    if (bytes.every((byte) => byte === 0)) return void (this.#step = "end");
    const entry = parseHeader(bytes, this.#pax);
    const isPax = entry.type === PAX_TYPE;
    if (!(entry.sizeBytes >= 0 && entry.sizeBytes <= (isPax ? MAX_PAX_BYTES : Number.MAX_SAFE_INTEGER)))
      throw new DavitError("unavailable", "restic has written a damaged tar archive");
    this.#pax = new Map();
    this.#step = isPax ? "pax" : "content";
    this.#leftBytes = Math.ceil(entry.sizeBytes / BLOCK_BYTES) * BLOCK_BYTES;
    if (!isPax) this.#writeContent = await this.#onEntry(entry);
  }
}

function parseHeader(block: Buffer, pax: ReadonlyMap<string, string>): DumpedEntry {
  const text = (start: number, end: number): string => block.toString("latin1", start, end).split("\0")[0] ?? "";
  const number = (key: string, start: number, end: number): number =>
    Number(pax.get(key) ?? parseNumber(block.subarray(start, end)));
  const prefix = text(257, 263) === "ustar" ? text(345, 500) : "";
  return {
    type: text(156, 157),
    name: pax.get("path") ?? (prefix === "" ? text(0, 100) : `${prefix}/${text(0, 100)}`),
    target: pax.get("linkpath") ?? text(157, 257),
    mode: parseNumber(block.subarray(100, 108)),
    uid: number("uid", 108, 116),
    gid: number("gid", 116, 124),
    sizeBytes: number("size", 124, 136),
    mtimeMs: number("mtime", 136, 148) * 1_000,
  };
}

/** Each record has the form "LENGTH key=value\n". */
function parsePax(text: string): ReadonlyMap<string, string> {
  const records = new Map<string, string>();
  for (let rest = text, length = Number.parseInt(rest, 10); length > 0; length = Number.parseInt(rest, 10)) {
    const [, key = "", value = ""] = /^\d+ ([^=]*)=(.*)\n$/s.exec(rest.slice(0, length)) ?? [];
    records.set(key, value);
    rest = rest.slice(length);
  }
  return records;
}
