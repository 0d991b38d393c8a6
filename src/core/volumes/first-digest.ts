// Fills in the digest of a volume's first files. davit 0.3.0 recorded none, but the files themselves. Pure.

import { decodeFolder } from "../model/folder-contents.ts";
import type { Volume } from "../model/records.ts";
import type { State } from "../model/world.ts";
import { digestOfFiles, type Hash, listEntries } from "./folder-changes.ts";

export function withFirstDigest(state: State, volume: Volume, hash: Hash): Volume {
  const { folder } = volume;
  if (folder === undefined || folder.digest !== undefined || folder.image !== undefined) return volume;
  const parts = (folder.parts ?? []).map((id) => Buffer.from(state.configFile.get(id)?.data ?? "", "base64"));
  const digest = digestOfFiles(listEntries(parts.length === 0 ? [] : decodeFolder(Buffer.concat(parts)), hash), hash);
  return { ...volume, folder: { ...folder, digest } };
}
