// Reads the header of an entry in a tar archive, and the pax records that override its fields. tar-stream would change
// names that are not UTF-8. With the encoding latin1, a name has one character for each byte. Pure.

export const BLOCK_BYTES = 512;
/**
 * The maximum size of a metadata entry (long names, ACLs, extended attributes), which is read into memory. Real entries
 * are a few kilobytes.
 */
export const MAX_METADATA_BYTES = 16 * 1024 * 1024;

type Encoding = "utf8" | "latin1";
export type PaxRecords = ReadonlyMap<string, string>;

export type TarEntry = {
  readonly type: string;
  readonly name: string;
  /** What a link points to. */
  readonly target: string;
  readonly sizeBytes: number;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly mtimeMs: number;
};

/** An invalid number becomes NaN. */
export function parseHeader(block: Buffer, pax: PaxRecords, encoding: Encoding): TarEntry {
  const text = (start: number, end: number): string => parseText(block.subarray(start, end), encoding);
  const number = (key: string, start: number, end: number): number =>
    Number(pax.get(key) ?? parseNumber(block.subarray(start, end)));
  const prefix = text(257, 263) === "ustar" ? text(345, 500) : "";
  return {
    type: block.toString("latin1", 156, 157),
    name: pax.get("path") ?? (prefix === "" ? text(0, 100) : `${prefix}/${text(0, 100)}`),
    target: pax.get("linkpath") ?? text(157, 257),
    mode: parseNumber(block.subarray(100, 108)),
    uid: number("uid", 108, 116),
    gid: number("gid", 116, 124),
    sizeBytes: number("size", 124, 136),
    mtimeMs: number("mtime", 136, 148) * 1_000,
  };
}

/** Each record has the form "LENGTH key=value\n". The real name of a sparse file becomes its `path`. */
export function parsePax(data: Buffer, encoding: Encoding): PaxRecords {
  const records = new Map<string, string>();
  for (let offset = 0; offset < data.length;) {
    const length = Number.parseInt(data.toString("latin1", offset, offset + 20), 10);
    if (!(length > 0)) break;
    const record = data.toString(encoding, offset, offset + length);
    const [, key = "", value = ""] = /^\d+ ([^=]*)=(.*)\n$/s.exec(record) ?? [];
    records.set(key, value);
    offset += length;
  }
  const sparseName = records.get("GNU.sparse.name");
  return sparseName === undefined ? records : records.set("path", sparseName);
}

export function parseText(field: Buffer, encoding: Encoding): string {
  const end = field.indexOf(0);
  return field.toString(encoding, 0, end === -1 ? field.length : end);
}

/** Parses octal digits, or a binary number for sizes of 8 GiB and more. */
export function parseNumber(field: Buffer): number {
  if (field[0] === 0x80) return field.subarray(1).reduce((sum, byte) => sum * 256 + byte, 0);
  return Number(`0o0${parseText(field, "utf8").trim()}`);
}

export function isZeroBlock(block: Buffer): boolean {
  return block.every((byte) => byte === 0);
}
