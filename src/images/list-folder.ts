// Lists the files of a stored folder with the hashes of their contents, without unpacking it.

import { createHash } from "node:crypto";
import { DavitError } from "#core/base/errors.ts";
import type { ImageBlob } from "#core/model/services/image.ts";
import { FOLDER_ROOT, trackingOf } from "#core/model/volumes/folder-contents.ts";
import { decodeIndex, type IndexEntry, MAX_INDEX_BYTES } from "#core/model/volumes/stored-folder.ts";
import {
  decodeNotes,
  type EditNotes,
  MAX_NOTES_BYTES,
  NOTES_FILE,
  type SentListing,
} from "#core/volumes/edit-notes.ts";
import { fileContent, listEntries, sqliteField } from "#core/volumes/folder-changes.ts";
import type { DeployedFile } from "#core/volumes/merge-files.ts";
import type { BlobStore } from "./blob-store.ts";

/** Small files share layers of up to this size, which are read at once. */
const MAX_LOADED_LAYER_BYTES = 8 * 1_048_576;

export type Permissions = { readonly mode: number; readonly uid: number; readonly gid: number };
/** `permissions` has those of the files and subfolders. */
export type FolderListing = SentListing & { readonly permissions: ReadonlyMap<string, Permissions> };

type Blobs = Pick<BlobStore, "read" | "readPart">;

/** The first layer is the index. It comes from a user, so it is validated. */
export async function readIndex(layers: readonly ImageBlob[], store: Blobs): Promise<readonly IndexEntry[]> {
  const [index] = layers;
  if (index === undefined || index.sizeBytes > MAX_INDEX_BYTES)
    throw new DavitError("invalid_input", "the folder's index is missing or too large");
  return decodeIndex(await join(store.read(index)), layers);
}

export async function listStoredFolder(layers: readonly ImageBlob[], store: Blobs): Promise<FolderListing> {
  const entries = await readIndex(layers, store);
  const files: DeployedFile[] = [
    ...listEntries(
      entries.filter((entry) => entry.kind !== "file"),
      sha256,
    ),
  ];
  let notes: EditNotes | undefined;
  for await (const inLayer of filesByLayer(entries, layers, store))
    for (const { file, read } of inLayer) {
      const { path, mode, sizeBytes } = file;
      if (path !== NOTES_FILE) files.push({ path, ...(await describe(mode, read())), ...trackingOf(file) });
      else if (sizeBytes <= MAX_NOTES_BYTES) notes = decodeNotes(await join(read()));
    }
  const permissions = new Map<string, Permissions>();
  for (const entry of entries)
    if (entry.kind !== "link" && ![FOLDER_ROOT, NOTES_FILE].includes(entry.path))
      permissions.set(entry.path, { mode: entry.mode, uid: entry.uid ?? 0, gid: entry.gid ?? 0 });
  return { files, notes, permissions };
}

type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
type StoredFile = { readonly file: Extract<IndexEntry, { kind: "file" }>; readonly read: () => Chunks };

/** Yields the files of one layer after the other. */
export async function* filesByLayer(
  entries: readonly IndexEntry[],
  layers: readonly ImageBlob[],
  store: Blobs,
): AsyncGenerator<readonly StoredFile[]> {
  const files = entries.filter((entry) => entry.kind === "file");
  for (const [layer, inLayer] of Map.groupBy(files, (file) => layers[file.layer])) {
    if (layer === undefined) continue;
    const loaded = layer.sizeBytes <= MAX_LOADED_LAYER_BYTES ? await join(store.read(layer)) : undefined;
    yield inLayer.map((file) => {
      const [start, end] = [file.offset, file.offset + file.sizeBytes];
      return { file, read: () => (loaded ? [loaded.subarray(start, end)] : store.readPart(layer, start, end)) };
    });
  }
}

async function describe(mode: number, chunks: Chunks): Promise<Omit<DeployedFile, "path">> {
  const hash = createHash("sha256");
  let kind: Pick<DeployedFile, "isSqlite"> | undefined;
  for await (const chunk of chunks) {
    kind ??= sqliteField(chunk);
    hash.update(chunk);
  }
  return { content: fileContent(mode, hash.digest("hex")), ...kind };
}

async function join(chunks: Chunks): Promise<Buffer> {
  return Buffer.concat(await Array.fromAsync(chunks));
}

export function sha256(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}
