// Writes the headers of a tar archive, because tar-stream changes names that are not UTF-8. A name is a string with one
// character for each byte.

import type { Stats } from "node:fs";

export const BLOCK_BYTES = 512;
const NAME_BYTES = 100;
export const TYPE = {
  file: "0",
  hardLink: "1",
  link: "2",
  folder: "5",
  pipe: "6",
  longTarget: "K",
  longName: "L",
} as const;

export type Attributes = Pick<Stats, "mode" | "uid" | "gid" | "mtimeMs">;

export function* headers(
  type: string,
  name: string,
  stats: Attributes,
  sizeBytes = 0,
  target = "",
): Generator<Uint8Array> {
  for (const [longType, text] of [
    [TYPE.longTarget, target],
    [TYPE.longName, name],
  ] as const) {
    if (text.length <= NAME_BYTES) continue;
    const bytes = Buffer.from(`${text}\0`, "latin1");
    yield Buffer.concat([header(longType, "././@LongLink", stats, bytes.length, ""), bytes, paddingFor(bytes.length)]);
  }
  yield header(type, name, stats, sizeBytes, target);
}

/** The format is GNU's. */
function header(
  type: string,
  name: string,
  { mode, uid, gid, mtimeMs }: Attributes,
  sizeBytes: number,
  target: string,
): Buffer {
  const text = (value: string): string => value.slice(0, NAME_BYTES).padEnd(NAME_BYTES, "\0");
  const start = [
    text(name),
    ...[mode & 0o7777, uid, gid].map((value) => numberField(value, 8)),
    ...[sizeBytes, Math.max(0, Math.floor(mtimeMs / 1_000))].map((value) => numberField(value, 12)),
  ].join("");
  const withChecksum = (checksum: string): Buffer =>
    Buffer.from(`${start}${checksum}${type}${text(target)}ustar  `.padEnd(BLOCK_BYTES, "\0"), "latin1");
  return withChecksum(
    numberField(
      withChecksum(" ".repeat(8)).reduce((sum, byte) => sum + byte, 0),
      8,
    ),
  );
}

/** A number that is too large for octal digits is written in binary, after a mark. */
function numberField(value: number, width: number): string {
  const octal = value.toString(8);
  if (octal.length < width) return `${octal.padStart(width - 1, "0")}\0`;
  return Buffer.from(`80${value.toString(16).padStart(2 * width - 2, "0")}`, "hex").toString("latin1");
}

export function paddingFor(sizeBytes: number): Uint8Array {
  return new Uint8Array((BLOCK_BYTES - (sizeBytes % BLOCK_BYTES)) % BLOCK_BYTES);
}
