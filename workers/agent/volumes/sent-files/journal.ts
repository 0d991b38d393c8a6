// Keeps a journal beside a volume's data. It says which sent files the volume was given last, so that each edit is merged
// only once. It also names the files that are being replaced, so that an interrupted merge is not taken for a write.

import { stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { KnownFiles } from "#core/model/volumes/sent-files.ts";
import type { ListedFile } from "#core/volumes/folder-changes.ts";
import type { DeployedFile } from "#core/volumes/merge-files.ts";
import { readIfExists, writeDurably } from "../../os/disk.ts";

export type Journal = {
  /** The journal ends when the data folder's inode changes, or the volume's first files do. */
  readonly subject: string;
  readonly digest?: string;
  /** davit 0.6.0 recorded only their digest. `isKept`: a version has this file without its content. */
  readonly files?: readonly (DeployedFile & { readonly isKept?: boolean })[];
  /** The paths that are being changed. */
  readonly paths: readonly string[];
  /** What the volume had at these paths. */
  readonly before: readonly ListedFile[];
  /** What it was to get there. */
  readonly after?: readonly ListedFile[];
};

export function journalPathOf(dataPath: string): string {
  return join(dirname(dataPath), "davit-sent-files.json");
}

export async function readJournal(dataPath: string, known: KnownFiles): Promise<Journal> {
  const subject = `${(await stat(dataPath, { bigint: true })).ino} ${known.digests[0]}`;
  const stored = JSON.parse((await readIfExists(journalPathOf(dataPath))) ?? "null") as Journal | null;
  return stored?.subject === subject ? stored : { subject, paths: [], before: [] };
}

export function saveJournal(dataPath: string, journal: Journal): Promise<void> {
  return writeDurably(journalPathOf(dataPath), JSON.stringify(journal));
}
