// Validates a tar archive while it is streamed. GNU tar reports no error for an archive that is truncated between two
// files, or that is empty. So this module reads each header until it finds the two zero blocks that end an archive.
// Pure except for its own buffer.

import { DavitError } from "../base/errors.ts";
import { ArchiveTree } from "./archive-tree.ts";
import {
  BLOCK_BYTES,
  isZeroBlock,
  MAX_METADATA_BYTES,
  parseHeader,
  parseNumber,
  parsePax,
  parseText,
  type PaxRecords,
  type TarEntry,
} from "./tar-header.ts";

/** The unit in which common file systems allocate space. */
const DISK_BLOCK_BYTES = 4_096;
/**
 * The entry types that describe the next entry or the archive: pax headers, long names, long link targets and the
 * label.
 */
const METADATA_TYPES = "xXgLKV";
/** How far after an archive's end another archive is looked for. Programs pad the end with far fewer zeros. */
const MAX_PADDING_BYTES = 1024 * 1024;
/** Offsets of the flag "another block of the sparse map follows" in the GNU format. */
const SPARSE_FLAG_OFFSET = { inHeader: 482, inMap: 504 };

const NON_TAR_FORMATS: readonly { readonly magicBytes: string; readonly name: string; readonly hint: string }[] = [
  { magicBytes: "PK", name: "a zip file", hint: "unpack it, then send the output of: `tar -c -C FOLDER .`" },
  { magicBytes: "\u00FD7zXZ", name: "compressed with xz", hint: "send the output of: xz -dc FILE" },
  { magicBytes: "BZh", name: "compressed with bzip2", hint: "send the output of: bzip2 -dc FILE" },
  { magicBytes: "\u001F\u008B", name: "compressed with gzip", hint: "send the output of: gzip -dc FILE" },
];

export type ArchiveContents = {
  /** The number of entries that are not folders. */
  readonly files: number;
  /** The top-level folder that contains all entries, as `tar -c FOLDER` writes it. */
  readonly leadingFolder?: string;
};

/**
 * Passes an archive through unchanged. Throws `invalid_input` if it is not a tar archive, is corrupt or truncated,
 * has a path that tar refuses, or is followed by another archive.
 * `action` starts the error message, for example "import shop_data". `onEnd` is called before the last chunk is passed
 * on, and may throw to reject the archive. `diskBytes` estimates the disk space that the unpacked entries need.
 * `checksPaths` also rejects entries that do not fit together. That keeps all paths in memory.
 */
export async function* validateTarStream(
  action: string,
  chunks: AsyncIterable<Uint8Array>,
  onEnd: (contents: ArchiveContents, diskBytes: number) => void = () => undefined,
  { checksPaths = false }: { readonly checksPaths?: boolean } = {},
): AsyncGenerator<Uint8Array> {
  const reader = readEntries(action, checksPaths ? createPathCheck(action) : () => undefined);
  let step = reader.next();
  let buffered: Uint8Array[] = [];
  let readBytes = 0;
  let isFirstBlock = true;
  // The archive's end is withheld until the bytes after it are checked, because tar succeeds as soon as it has that end.
  const withheld: Uint8Array[] = [];
  let bytesAfterEnd = 0;
  function* releaseEnd(): Generator<Uint8Array> {
    if (withheld.length === 0) return;
    const bytes = Buffer.concat(withheld.splice(0));
    if (hasAnotherArchive(bytes.subarray(bytes.length - bytesAfterEnd))) throw severalArchivesError(action);
    yield bytes;
  }
  for await (const chunk of chunks) {
    let offset = 0;
    while (step.done !== true && offset < chunk.length) {
      const part = chunk.subarray(offset, offset + step.value.bytes - readBytes);
      if (step.value.needsData) buffered.push(Uint8Array.from(part));
      offset += part.length;
      readBytes += part.length;
      if (readBytes < step.value.bytes) break;
      step = reader.next(Buffer.concat(buffered));
      [buffered, readBytes, isFirstBlock] = [[], 0, false];
      if (step.done === true) onEnd(...step.value);
    }
    if (step.done !== true || bytesAfterEnd > MAX_PADDING_BYTES) {
      yield chunk;
      continue;
    }
    withheld.push(Uint8Array.from(chunk));
    bytesAfterEnd += chunk.length - offset;
    if (bytesAfterEnd > MAX_PADDING_BYTES) yield* releaseEnd();
  }
  if (step.done === true) return yield* releaseEnd();
  if (isFirstBlock && readBytes > 0) throw notTarError(action, Buffer.concat(buffered));
  const reason = isFirstBlock ? "the input is empty" : "the tar archive is cut off: its end is missing";
  throw new DavitError("invalid_input", `${action}: ${reason}`, {
    hint: "find out why the program that writes the archive stopped early, then run the command again",
  });
}

/**
 * A parser that yields how many bytes it needs next. If `needsData` is set, it receives those bytes as the result of
 * the `yield`. Otherwise they are skipped.
 */
type TarParser<Result> = Generator<{ readonly bytes: number; readonly needsData: boolean }, Result, Buffer>;
const NEXT_BLOCK = { bytes: BLOCK_BYTES, needsData: true };

type EntryCheck = (entry: TarEntry) => void;

function createPathCheck(action: string): EntryCheck {
  const tree = new ArchiveTree();
  return ({ type, name: path, target }) => {
    const problem =
      type === "1"
        ? tree.addHardLink(segmentsOf(path), segmentsOf(target))
        : tree.add(segmentsOf(path), isFolderEntry(type, path) ? "folder" : "file");
    if (problem !== undefined)
      throw new DavitError("invalid_input", `${action}: tar could not unpack ${JSON.stringify(path)}: ${problem}`, {
        hint: "make the archive again with: `tar -c -C FOLDER .`",
      });
  };
}

function isFolderEntry(type: string, path: string): boolean {
  return type === "5" || type === "D" || path.endsWith("/");
}

function segmentsOf(path: string): readonly string[] {
  return path.split("/").filter((part) => part !== "" && part !== ".");
}

function* readEntries(
  action: string,
  checkEntry: EntryCheck,
): TarParser<[contents: ArchiveContents, diskBytes: number]> {
  let [files, diskBytes] = [0, 0];
  /**
   * The first segment of each entry's path, or "" for top-level files. Two different values are enough to rule out a
   * common folder.
   */
  const folders = new Set<string>();
  let overrides: PaxRecords = new Map();
  let header = yield NEXT_BLOCK;
  if (!isZeroBlock(header) && !hasValidChecksum(header)) throw notTarError(action, header);
  for (; !isZeroBlock(header); header = yield NEXT_BLOCK) {
    const isMetadata = METADATA_TYPES.includes(header.toString("latin1", 156, 157));
    const entry = parseHeader(header, isMetadata ? new Map() : overrides, "utf8");
    const { type, name: path, sizeBytes: size } = entry;
    if (!hasValidChecksum(header) || !Number.isSafeInteger(size) || size < 0) throw corruptArchiveError(action);
    const bytes = Math.ceil(size / BLOCK_BYTES) * BLOCK_BYTES;
    if (isMetadata) {
      if (bytes > MAX_METADATA_BYTES) throw corruptArchiveError(action);
      const data = yield { bytes, needsData: true };
      overrides = new Map([...overrides, ...parseOverrides(type, data.subarray(0, size))]);
      continue;
    }
    if (path.split("/").includes("..")) throw parentFolderError(action, path);
    checkEntry(entry);
    const isFolder = isFolderEntry(type, path);
    if (!isFolder) files++;
    diskBytes += isFolder ? DISK_BLOCK_BYTES : Math.ceil(size / DISK_BLOCK_BYTES) * DISK_BLOCK_BYTES;
    const [first = "", ...rest] = segmentsOf(path);
    if (folders.size < 2) folders.add(isFolder || rest.length > 0 ? first : "");
    overrides = new Map();
    let hasMoreSparseBlocks = type === "S" && header[SPARSE_FLAG_OFFSET.inHeader] !== 0;
    while (hasMoreSparseBlocks) hasMoreSparseBlocks = (yield NEXT_BLOCK)[SPARSE_FLAG_OFFSET.inMap] !== 0;
    // Hard links and folders have no data, whatever size their header states.
    if (type !== "1" && type !== "5") yield { bytes, needsData: false };
  }
  if (!isZeroBlock(yield NEXT_BLOCK)) throw corruptArchiveError(action);
  const [leadingFolder = ""] = folders;
  return [folders.size === 1 && leadingFolder !== "" ? { files, leadingFolder } : { files }, diskBytes];
}

/** Other bytes after an archive's end are accepted, because some programs do not pad with zeros. */
function hasAnotherArchive(afterEnd: Buffer): boolean {
  for (let offset = 0; offset + BLOCK_BYTES <= afterEnd.length; offset += BLOCK_BYTES) {
    const block = afterEnd.subarray(offset, offset + BLOCK_BYTES);
    if (!isZeroBlock(block)) return hasValidChecksum(block);
  }
  return false;
}

/** Returns the values that a metadata entry overrides for the next entry. */
function parseOverrides(type: string, data: Buffer): PaxRecords {
  if (type === "L" || type === "K") return new Map([[type === "L" ? "path" : "linkpath", parseText(data, "utf8")]]);
  if (type !== "x" && type !== "X") return new Map();
  return new Map([...parsePax(data, "utf8")].filter(([key]) => ["path", "linkpath", "size"].includes(key)));
}

/** The checksum treats its own field as spaces. Some old programs sum the bytes as signed numbers. */
function hasValidChecksum(header: Buffer): boolean {
  let [unsigned, signed] = [0, 0];
  for (let offset = 0; offset < BLOCK_BYTES; offset++) {
    const byte = offset >= 148 && offset < 156 ? 32 : (header[offset] ?? 0);
    unsigned += byte;
    signed += byte > 127 ? byte - 256 : byte;
  }
  return [unsigned, signed].includes(parseNumber(header.subarray(148, 156)));
}

function notTarError(action: string, start: Buffer): DavitError {
  const format = NON_TAR_FORMATS.find((other) => start.toString("latin1").startsWith(other.magicBytes));
  const reason = `the input is not a tar archive${format === undefined ? "" : `: it is ${format.name}`}`;
  return new DavitError("invalid_input", `${action}: ${reason}`, {
    hint:
      format?.hint ??
      "for the files of a folder, send the output of: `tar -c -C FOLDER .` Load a database dump with `davit service exec`",
  });
}

function severalArchivesError(action: string): DavitError {
  const reason = "the input has several tar archives, and only the first would be unpacked";
  return new DavitError("invalid_input", `${action}: ${reason}`, {
    hint: "unpack them into one folder, then send the output of: `tar -c -C FOLDER .`",
  });
}

function parentFolderError(action: string, path: string): DavitError {
  return new DavitError("invalid_input", `${action}: the archive has a path with '..': ${JSON.stringify(path)}`, {
    hint: "make the archive again with: `tar -c -C FOLDER .`",
  });
}

function corruptArchiveError(action: string): DavitError {
  return new DavitError("invalid_input", `${action}: the tar archive is damaged: a header in it is invalid`, {
    hint: "make the archive again, then run the command again",
  });
}

/**
 * The number of bytes to withhold at the end. GNU `tar` ends an archive with two zero blocks, and then pads it to a
 * multiple of 20 blocks.
 */
const TRAILER_BYTES = 22 * BLOCK_BYTES + 1;

/**
 * Withholds the end of an archive until its producer has succeeded, because tar writes a valid end even after a read
 * error.
 */
export async function* withholdEndUntilSuccess(
  chunks: AsyncIterable<Uint8Array, unknown>,
): AsyncGenerator<Uint8Array, void> {
  let withheld: Uint8Array = new Uint8Array();
  for await (const chunk of chunks) {
    const combined = Buffer.concat([withheld, chunk]);
    withheld = combined.subarray(-TRAILER_BYTES);
    if (combined.length > TRAILER_BYTES) yield combined.subarray(0, -TRAILER_BYTES);
  }
  yield withheld;
}
