// Writes a file or folder of a container as a tar archive, with the names that `docker cp` would give.
// Links are stored as links, and never followed inside a folder.

import { closeSync, openSync, readdirSync, readSync } from "node:fs";
import { posix } from "node:path";
import { type ContainerFile, openFolder } from "./container-files.ts";
import { BLOCK_BYTES, headers, paddingFor, TYPE } from "./tar-headers.ts";

const CHUNK_BYTES = 256 * 1024;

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
