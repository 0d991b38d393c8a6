// Reads the files that were sent for a volume from the configs that hold them. Pure.

import { areStored } from "../facts/volumes/sent-files.ts";
import type { Volume } from "../model/records.ts";
import { decodeFolder } from "../model/volumes/folder-contents.ts";
import type { SentFiles } from "../model/volumes/sent-files.ts";
import type { State } from "../model/world.ts";
import { decodeNotes, NOTES_FILE, type SentListing } from "./edit-notes.ts";
import { bytesOf, digestOfFiles, type Hash, listEntries } from "./folder-changes.ts";

/** Returns undefined for a large folder, whose files the state does not have. */
export function listSentFiles(state: State, files: SentFiles, hash: Hash): SentListing | undefined {
  if (files.image !== undefined || (files.parts !== undefined && !areStored(state, files))) return undefined;
  const parts = (files.parts ?? []).map((id) => Buffer.from(state.configFile.get(id)?.data ?? "", "base64"));
  const entries = parts.length === 0 ? [] : decodeFolder(Buffer.concat(parts));
  const notes = entries.find(({ path }) => path === NOTES_FILE);
  return {
    files: listEntries(
      entries.filter((entry) => entry !== notes),
      hash,
    ),
    notes: notes?.kind === "file" ? decodeNotes(bytesOf(notes)) : undefined,
  };
}

/** Old records have no digest, but the files themselves. */
export function withFirstDigest(state: State, volume: Volume, hash: Hash): Volume {
  const { folder } = volume;
  if (folder === undefined || folder.digest !== undefined) return volume;
  const files = listSentFiles(state, folder, hash)?.files;
  return files === undefined ? volume : { ...volume, folder: { ...folder, digest: digestOfFiles(files, hash) } };
}
