// Lists the local files that are deployed for a volume, from the configs or the stored image that has them.

import { createHash } from "node:crypto";
import { DavitError } from "#core/base/errors.ts";
import { areStored, currentEditOf } from "#core/facts/volumes/sent-files.ts";
import type { Volume } from "#core/model/records.ts";
import type { ImageContent } from "#core/model/services/image.ts";
import type { FolderEntry } from "#core/model/volumes/folder-contents.ts";
import type { SentFiles } from "#core/model/volumes/sent-files.ts";
import {
  decodeIndex,
  type LocalEntry,
  MAX_INDEX_BYTES,
  MAX_STORED_FOLDER_BYTES,
} from "#core/model/volumes/stored-folder.ts";
import type { State } from "#core/model/world.ts";
import { decodeNotes, deployedFilesOf, NOTES_FILE } from "#core/volumes/edit-notes.ts";
import { bytesOf, listEntries } from "#core/volumes/folder-changes.ts";
import type { DeployedFile, DeployedFiles } from "#core/volumes/merge-files.ts";
import { sentEntriesOf } from "#core/volumes/sent-listing.ts";
import type { BlobStore } from "#images/blob-store.ts";
import { hasAllBlobs } from "#images/config.ts";

type Entries = readonly (FolderEntry | LocalEntry)[];

export async function areLost(state: State, blobs: BlobStore, files: SentFiles | undefined): Promise<boolean> {
  if (files?.image === undefined) return files?.parts !== undefined && !areStored(state, files);
  const image = imageOf(state, files);
  return image === undefined || !(await hasAllBlobs(blobs, image));
}

/** Throws `not_found` if the files are lost. */
export async function readDeployedFiles(state: State, blobs: BlobStore, volume: Volume): Promise<DeployedFiles> {
  const files = currentEditOf(state, volume) ?? volume.folder ?? {};
  if (await areLost(state, blobs, files))
    throw new DavitError("not_found", `the coordinator no longer has the files that were sent for ${volume.name}`, {
      hint: "davit deploy sends them again",
    });
  const image = imageOf(state, files);
  const listed: DeployedFile[] = [];
  let notes: Uint8Array | undefined;
  for await (const entries of image === undefined ? [sentEntriesOf(state, files) ?? []] : readLayers(blobs, image))
    for (const entry of entries) {
      if (entry.kind === "file" && entry.path === NOTES_FILE) notes = bytesOf(entry);
      else listed.push(...listEntries([entry], sha256));
    }
  return deployedFilesOf(listed, notes && decodeNotes(notes));
}

function imageOf(state: State, { image }: SentFiles): ImageContent | undefined {
  return state.image.values().find(({ reference }) => reference === image);
}

/** Yields the entries of one layer at a time, so that the folder is never in memory as a whole. */
async function* readLayers(blobs: BlobStore, { layers }: ImageContent): AsyncGenerator<Entries> {
  const [index] = layers;
  if (index === undefined || index.sizeBytes > MAX_INDEX_BYTES)
    throw new DavitError("invalid_input", "the folder's index is missing or too large");
  const entries = decodeIndex(Buffer.concat(await Array.fromAsync(blobs.read(index))), layers);
  yield entries.filter((entry) => entry.kind !== "file");
  const files = entries.filter((entry) => entry.kind === "file");
  for (const [layer, inLayer] of Map.groupBy(files, (file) => layers[file.layer] ?? index)) {
    if (layer.sizeBytes > MAX_STORED_FOLDER_BYTES)
      throw new DavitError("too_large", "the folder's files are too large");
    const bytes = Buffer.concat(await Array.fromAsync(blobs.read(layer)));
    yield inLayer.map((file) => ({ ...file, read: () => bytes.subarray(file.offset, file.offset + file.sizeBytes) }));
  }
}

function sha256(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}
