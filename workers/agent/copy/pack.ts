// Writes a file or folder of a container as a tar archive, with the names that `docker cp` would give. The headers are
// written here, because tar-stream changes names that are not UTF-8.

import { closeSync, openSync, readdirSync, readSync, type Stats } from "node:fs";
import { posix } from "node:path";
import { type ContainerFile, openFolder } from "./container-files.ts";

const BLOCK_BYTES = 512;
const NAME_BYTES = 100;
const CHUNK_BYTES = 256 * 1024;
const TYPE = { file: "0", hardLink: "1", link: "2", folder: "5", pipe: "6", longTarget: "K", longName: "L" } as const;

type Attributes = Pick<Stats, "mode" | "uid" | "gid" | "mtimeMs">;
/** The first name of each file that has several, by its device and inode. */
type FirstNames = Map<string, string>;

/** A link is followed only if the path ends in `/` or `/.`. With the latter, the folder is named `.`. */
export function* pack(root: ContainerFile, path: string): Generator<Uint8Array> {
  const isFolder = /(^|\/)\.{0,2}$/.test(path);
  const name = path.endsWith("/.") ? "." : posix.basename(posix.resolve("/", path)) || ".";
  using folder = openFolder(root, isFolder ? path : posix.dirname(path));
  if (!(yield* packEntry(folder, isFolder ? "." : name, name, new Map())))
    throw new Error(`there is no file or directory ${path} in the container`);
  yield new Uint8Array(2 * BLOCK_BYTES);
}

/** Returns whether the file exists. Sockets and devices are left out. */
function* packEntry(
  parent: ContainerFile,
  name: string,
  entry: string,
  firstNames: FirstNames,
): Generator<Uint8Array, boolean> {
  using file = parent.child(name);
  if (file === undefined) return false;
  const { stats } = file;
  if (stats.isSymbolicLink()) yield* headers(TYPE.link, entry, stats, 0, parent.readLink(name));
  else if (stats.isFIFO()) yield* headers(TYPE.pipe, entry, stats);
  else if (stats.isFile()) yield* packFile(file, entry, firstNames);
  else if (stats.isDirectory()) {
    yield* headers(TYPE.folder, `${entry}/`, stats);
    for (const child of file.belongsToKernel ? [] : readdirSync(file.handle, "latin1").sort())
      yield* packEntry(file, child, `${entry}/${child}`, firstNames);
  }
  return true;
}

function* packFile(
  { stats, handle, path }: ContainerFile,
  entry: string,
  firstNames: FirstNames,
): Generator<Uint8Array> {
  const inode = `${stats.dev} ${stats.ino}`;
  const firstName = firstNames.get(inode);
  if (firstName !== undefined) return yield* headers(TYPE.hardLink, entry, stats, 0, firstName);
  if (stats.nlink > 1 && Number.isSafeInteger(stats.ino)) firstNames.set(inode, entry);
  yield* headers(TYPE.file, entry, stats, stats.size);
  const fd = openSync(handle, "r");
  try {
    for (let leftBytes = stats.size; leftBytes > 0;) {
      const chunk = Buffer.allocUnsafe(Math.min(leftBytes, CHUNK_BYTES));
      const readBytes = readSync(fd, chunk);
      if (readBytes === 0) throw new Error(`${path} became shorter while it was read: try again`);
      leftBytes -= readBytes;
      yield chunk.subarray(0, readBytes);
    }
  } finally {
    closeSync(fd);
  }
  yield paddingFor(stats.size);
}

function* headers(type: string, name: string, stats: Attributes, sizeBytes = 0, target = ""): Generator<Uint8Array> {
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

function paddingFor(sizeBytes: number): Uint8Array {
  return new Uint8Array((BLOCK_BYTES - (sizeBytes % BLOCK_BYTES)) % BLOCK_BYTES);
}
