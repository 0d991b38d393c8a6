// Compares a trial restore of a backup with its volume. If a file has not changed since the backup began, the restored
// data must contain it with the same type, size and checksum. The file lists are streamed, and only the differences are
// kept in memory. Pure.

import { posix } from "node:path";

export type Difference = { readonly path: string; readonly kind: "missing" | "differs" };

/** A record has the form "FINGERPRINT ./PATH". The fingerprint is either a checksum, or a type letter with the size. */
type Entry = { readonly fingerprint: string; readonly path: string };

/**
 * Returns the differences. Reads three lists, each terminated by an empty record. List 1 has the volume's unchanged
 * entries that are missing from the restored data. List 2 has the restored entries without a match in the volume. List
 * 3 has the types and sizes of the entries that were still unchanged after the checksums were read.
 */
export async function differencesOf(records: AsyncIterator<string>): Promise<readonly Difference[]> {
  const suspects = await Array.fromAsync(readEntries(records));
  const paths = new Set(suspects.flatMap(({ path }) => [path, ...parentFoldersOf(path)]));
  const identities = new Set(suspects.map(identityOf));
  const [restoredPaths, foundElsewhere, unchangedPaths] = [new Set<string>(), new Set<string>(), new Set<string>()];
  for await (const entry of readEntries(records)) {
    if (paths.has(entry.path)) restoredPaths.add(entry.path);
    if (identities.has(identityOf(entry))) foundElsewhere.add(identityOf(entry));
  }
  for await (const { path } of readEntries(records)) if (paths.has(path)) unchangedPaths.add(path);
  // Renaming a folder does not mark its files as changed, so the backup has them under their old paths.
  const wasRenamed = (entry: Entry): boolean =>
    foundElsewhere.has(identityOf(entry)) && parentFoldersOf(entry.path).some((folder) => !unchangedPaths.has(folder));
  const mismatches = suspects.filter((entry) => unchangedPaths.has(entry.path) && !wasRenamed(entry));
  return [...new Set(mismatches.map(({ path }) => path))]
    .sort()
    .map((path) => ({ path, kind: restoredPaths.has(path) ? "differs" : "missing" }));
}

async function* readEntries(records: AsyncIterator<string>): AsyncGenerator<Entry> {
  for (;;) {
    const { done, value } = await records.next();
    if (done === true) throw new Error("the file lists of the trial restore are truncated");
    if (value === "") return;
    const separatorIndex = value.indexOf(" ./");
    yield { fingerprint: value.slice(0, separatorIndex), path: value.slice(separatorIndex + " ./".length) };
  }
}

function identityOf({ fingerprint, path }: Entry): string {
  return `${fingerprint}/${posix.basename(path)}`;
}

/** Returns "a" and "a/b" for "a/b/c". */
function parentFoldersOf(path: string): readonly string[] {
  return [...path.matchAll(/\//g)].map(({ index }) => path.slice(0, index));
}
