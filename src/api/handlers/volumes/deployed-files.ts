// Lists the local files that are deployed for a volume, from the configs or the stored image that has them.

import { DavitError } from "#core/base/errors.ts";
import { unchanged } from "#core/commands/base/command.ts";
import { areStored, currentEditOf } from "#core/facts/volumes/sent-files.ts";
import type { Volume } from "#core/model/records.ts";
import type { ImageContent } from "#core/model/services/image.ts";
import type { SentFiles } from "#core/model/volumes/sent-files.ts";
import type { State } from "#core/model/world.ts";
import { deployedFilesOf } from "#core/volumes/edit-notes.ts";
import type { DeployedFiles } from "#core/volumes/merge-files.ts";
import { listSentFiles } from "#core/volumes/sent-listing.ts";
import type { BlobStore } from "#images/blob-store.ts";
import { hasAllBlobs } from "#images/config.ts";
import { listStoredFolder } from "#images/list-folder.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";

export async function areLost(state: State, blobs: BlobStore, files: SentFiles | undefined): Promise<boolean> {
  if (files?.image === undefined) return files?.parts !== undefined && !areStored(state, files);
  const image = imageOf(state, files);
  return image === undefined || !(await hasAllBlobs(blobs, image));
}

/** Throws `not_found` if the files are lost. */
export async function readDeployedFiles(backend: ApiDependencies["backend"], volume: Volume): Promise<DeployedFiles> {
  const { state } = backend.world();
  const files = currentEditOf(state, volume) ?? volume.folder ?? {};
  const image = imageOf(state, files);
  const listing =
    image !== undefined && (await hasAllBlobs(backend.blobs, image))
      ? await listStoredFolder(image.layers, backend.blobs)
      : backend.dryRun((_state, { hashBytes }) => unchanged(listSentFiles(state, files, hashBytes)));
  if (listing !== undefined) return deployedFilesOf(listing);
  throw new DavitError("not_found", `the coordinator no longer has the files that were sent for ${volume.name}`, {
    hint: "`davit deploy` sends them again",
  });
}

function imageOf(state: State, { image }: SentFiles): ImageContent | undefined {
  return state.image.values().find(({ reference }) => reference === image);
}
