// Lists a volume's files with the hashes of their contents, so that a deployment can compare them with a local folder.

import { createHash } from "node:crypto";
import { constants } from "node:fs";
import { open, readlink } from "node:fs/promises";
import { MAX_STORED_FOLDER_BYTES } from "#core/model/volumes/stored-folder.ts";
import {
  DIRECTORY,
  fileContent,
  linkContent,
  MAX_LISTING_BYTES,
  type ListedFile,
} from "#core/volumes/folder-changes.ts";
import type { VolumeOperation } from "../base/operation.ts";
import { dataPathOf } from "../base/volume-access.ts";
import { ignoreMissingFile, walk, type WalkedEntry } from "../base/walk.ts";

/** Equal to no local file. A volume with more than a deployment can send has been written to anyway. */
export const UNREAD = "unread";

export type FolderFile = ListedFile & Pick<WalkedEntry, "stats">;

export const listFiles: VolumeOperation<"listFiles"> = async (context, { volume }) => {
  for await (const file of listFolder(await dataPathOf(context, volume))) {
    context.signal.throwIfAborted();
    await context.output(lineOf(file));
  }
  return null;
};

/** Yields each folder before its content. */
export async function* listFolder(root: string): AsyncGenerator<FolderFile> {
  let [readBytes, listedBytes] = [0, 0];
  for await (const entry of walk(root)) {
    const { stats } = entry;
    const isLast = listedBytes > MAX_LISTING_BYTES;
    const sizeBytes = stats.isFile() ? stats.size : 0;
    const mayRead = !isLast && readBytes + sizeBytes <= MAX_STORED_FOLDER_BYTES;
    if (mayRead) readBytes += sizeBytes;
    const content = (mayRead ? await ignoreMissingFile(contentOf(entry)) : undefined) ?? UNREAD;
    const file = { path: Buffer.from(entry.path, "latin1").toString(), content, stats };
    listedBytes += lineOf(file).length;
    yield file;
    if (isLast) break;
  }
}

function lineOf({ path, content }: ListedFile): Buffer {
  return Buffer.from(`${JSON.stringify({ path, content })}\n`);
}

/** Follows no link, and reads no more than the size in `stats`. */
export async function contentOf({ location, stats }: Pick<WalkedEntry, "location" | "stats">): Promise<string> {
  const hash = createHash("sha256");
  if (stats.isDirectory()) return DIRECTORY;
  if (stats.isSymbolicLink()) return linkContent(await readlink(location), (bytes) => hash.update(bytes).digest("hex"));
  if (!stats.isFile()) return UNREAD;
  // A task may have replaced the file with a link or a pipe since it was listed.
  await using file = await open(location, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  if (!(await file.stat()).isFile()) return UNREAD;
  const buffer = Buffer.allocUnsafe(64 * 1024);
  for (let offset = 0; offset < stats.size; offset += buffer.length)
    hash.update(buffer.subarray(0, (await file.read(buffer, 0, buffer.length, offset)).bytesRead));
  return fileContent(stats.mode, hash.digest("hex"));
}
