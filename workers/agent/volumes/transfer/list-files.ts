// Lists a volume's files with the hashes of their contents, so that a deployment can compare them with a local folder.

import { createHash } from "node:crypto";
import { closeSync, constants, fstatSync, openSync, readSync } from "node:fs";
import { readlink } from "node:fs/promises";
import { setImmediate } from "node:timers/promises";
import { MAX_STORED_FOLDER_BYTES, MAX_STORED_FOLDER_ENTRIES } from "#core/model/volumes/stored-folder.ts";
import { NOTES_FILE } from "#core/volumes/edit-notes.ts";
import {
  DIRECTORY,
  fileContent,
  linkContent,
  MAX_LISTING_BYTES,
  type ListedFile,
  sqliteField,
} from "#core/volumes/folder-changes.ts";
import { parentOf, parentsOf } from "#core/volumes/merge-files.ts";
import type { OperationContext, VolumeOperation } from "../base/operation.ts";
import { dataPathOf } from "../base/volume-access.ts";
import { ignoreMissingFile, walk, type WalkedEntry } from "../base/walk.ts";

/** Equal to no local file. A volume with more than a deployment can send has been written to anyway. */
export const UNREAD = "unread";

/** One of them is enough to show that a task has written in a folder. */
const MAX_OTHER_FILES = 100;

const CHUNK_BYTES = 64 * 1024;
const LINES_AT_ONCE = 500;

export type FolderFile = ListedFile & Pick<WalkedEntry, "stats">;

export const listFiles: VolumeOperation<"listFiles"> = async (context, { volume }) => {
  return await send(context, listFolder(await dataPathOf(context, volume)));
};

export const listPaths: VolumeOperation<"listPaths"> = async (context, { volume }) => {
  const paths = JSON.parse(Buffer.concat(await Array.fromAsync(context.input)).toString()) as readonly string[];
  return await send(context, listAround(await dataPathOf(context, volume), paths));
};

async function send({ signal, output }: OperationContext, files: AsyncIterable<FolderFile>): Promise<null> {
  const lines: Buffer[] = [];
  for await (const file of files) {
    signal.throwIfAborted();
    if (lines.push(lineOf(file)) === LINES_AT_ONCE) await output(Buffer.concat(lines.splice(0)));
  }
  if (lines.length > 0) await output(Buffer.concat(lines));
  return null;
}

/**
 * Yields these paths, what is above and below them, and some other entries of each folder that it enters. It reads only
 * the named files, so its time does not depend on how much data the volume has elsewhere.
 */
export async function* listAround(root: string, paths: readonly string[]): AsyncGenerator<FolderFile> {
  const named = new Set(paths);
  const needed = new Set(paths.flatMap((path) => [...parentsOf(path), path]));
  const enters = (path: string): boolean => needed.has(path) || parentsOf(path).some((parent) => named.has(parent));
  const othersByKind = new Map<string, number>();
  for await (const entry of walk(root, (folder) => enters(textPathOf(folder)))) {
    const [path, { stats }] = [textPathOf(entry), entry];
    if (path === NOTES_FILE) continue;
    if (!needed.has(path)) {
      const kind = `${stats.isDirectory()} ${parentOf(path)}`;
      othersByKind.set(kind, (othersByKind.get(kind) ?? 0) + 1);
      // A folder may have any number of deployed subfolders, and one of a task must show among them.
      if ((othersByKind.get(kind) ?? 0) > (stats.isDirectory() ? MAX_STORED_FOLDER_ENTRIES : MAX_OTHER_FILES)) continue;
    }
    const mayRead = stats.isDirectory() || (named.has(path) && stats.size <= MAX_STORED_FOLDER_BYTES);
    yield { path, stats, content: UNREAD, ...(mayRead && (await ignoreMissingFile(describe(entry)))) };
  }
}

export function textPathOf({ path }: WalkedEntry): string {
  return Buffer.from(path, "latin1").toString();
}

/** Yields each folder before its content. */
export async function* listFolder(root: string): AsyncGenerator<FolderFile> {
  let [readBytes, listedBytes] = [0, 0];
  for await (const entry of walk(root)) {
    const { stats } = entry;
    if (entry.path === NOTES_FILE) continue;
    const isLast = listedBytes > MAX_LISTING_BYTES;
    const sizeBytes = stats.isFile() ? stats.size : 0;
    const mayRead = !isLast && readBytes + sizeBytes <= MAX_STORED_FOLDER_BYTES;
    if (mayRead) readBytes += sizeBytes;
    const file = {
      path: textPathOf(entry),
      stats,
      content: UNREAD,
      ...(mayRead && (await ignoreMissingFile(describe(entry)))),
    };
    listedBytes += lineOf(file).length;
    yield file;
    if (isLast) break;
  }
}

function lineOf({ path, content }: ListedFile): Buffer {
  return Buffer.from(`${JSON.stringify({ path, content })}\n`);
}

export async function contentOf(entry: Pick<WalkedEntry, "location" | "stats">): Promise<string> {
  return (await describe(entry)).content;
}

/** Follows no link, and reads no more than the size in `stats`. */
async function describe({
  location,
  stats,
}: Pick<WalkedEntry, "location" | "stats">): Promise<Omit<ListedFile, "path">> {
  const hash = createHash("sha256");
  if (stats.isDirectory()) return { content: DIRECTORY };
  if (stats.isSymbolicLink())
    return { content: linkContent(await readlink(location), (bytes) => hash.update(bytes).digest("hex")) };
  if (!stats.isFile()) return { content: UNREAD };
  // A task may have replaced the file with a link or a pipe since it was listed.
  const fd = openSync(location, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  using cleanup = new DisposableStack();
  cleanup.defer(() => closeSync(fd));
  if (!fstatSync(fd).isFile()) return { content: UNREAD };
  const buffer = Buffer.allocUnsafe(Math.min(stats.size, CHUNK_BYTES));
  let kind: Pick<ListedFile, "isSqlite"> = {};
  for (let offset = 0; offset < stats.size; offset += buffer.length) {
    // For a small file, the way to another thread takes far longer than the call. A large one lets other work go on.
    if (offset > 0) await setImmediate();
    const bytes = buffer.subarray(0, readSync(fd, buffer, 0, buffer.length, offset));
    if (offset === 0) kind = sqliteField(bytes);
    hash.update(bytes);
  }
  return { content: fileContent(stats.mode, hash.digest("hex")), ...kind };
}
