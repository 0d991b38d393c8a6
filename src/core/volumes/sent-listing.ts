// Reads the files that were sent for a volume from the configs that hold them. Pure.

import { areStored } from "../facts/volumes/sent-files.ts";
import type { Volume } from "../model/records.ts";
import { decodeFolder, type FolderEntry } from "../model/volumes/folder-contents.ts";
import type { SentFiles } from "../model/volumes/sent-files.ts";
import type { State } from "../model/world.ts";
import { NOTES_FILE } from "./edit-notes.ts";
import { digestOfFiles, type Hash, listEntries, type ListedFile } from "./folder-changes.ts";

/** Returns undefined for a large folder, whose files the state does not have. */
export function sentEntriesOf(state: State, files: SentFiles): readonly FolderEntry[] | undefined {
  if (files.parts === undefined) return [];
  if (files.image !== undefined || !areStored(state, files)) return undefined;
  const parts = files.parts.map((id) => Buffer.from(state.configFile.get(id)?.data ?? "", "base64"));
  return parts.length === 0 ? [] : decodeFolder(Buffer.concat(parts));
}

export function listSentFiles(state: State, files: SentFiles, hash: Hash): readonly ListedFile[] | undefined {
  const entries = sentEntriesOf(state, files)?.filter(({ path }) => path !== NOTES_FILE);
  return entries && listEntries(entries, hash).map(({ path, content }) => ({ path, content }));
}

/** davit 0.3.0 recorded no digest, but the files themselves. */
export function withFirstDigest(state: State, volume: Volume, hash: Hash): Volume {
  const { folder } = volume;
  if (folder === undefined || folder.digest !== undefined) return volume;
  const files = listSentFiles(state, folder, hash);
  return files === undefined ? volume : { ...volume, folder: { ...folder, digest: digestOfFiles(files, hash) } };
}
