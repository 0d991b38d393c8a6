// Compares a test restore of a backup with its volume. Every file that has not changed since the backup began must be
// in the restored data, with the same type, size and checksum. The file lists are streamed, and only the differences
// are kept in memory. Pure.

import { posix } from "node:path";

export type Difference = { readonly path: string; readonly kind: "missing" | "differs" };

/** A record has the form "FINGERPRINT ./PATH". The fingerprint is either a checksum, or a type letter with the size. */
type Entry = { readonly fingerprint: string; readonly path: string };

/**
 * Reads three lists, each terminated by an empty record. The first has the unchanged volume entries that the restored
 * data lacks. The second has the restored entries that match no unchanged entry. The third has the types and sizes of
 * the entries that were still unchanged after the checksums were read.
 */
export async function differencesOf(records: AsyncIterator<string>): Promise<readonly Difference[]> {
  const suspects = await Array.fromAsync(readEntries(records));
  const paths = new Set(suspects.flatMap(({ path }) => [path, ...parentFoldersOf(path)]));
  const identities = new Set(suspects.map(identityOf));
  const [restored, foundElsewhere, unchanged] = [new Set<string>(), new Set<string>(), new Set<string>()];
  for await (const entry of readEntries(records)) {
    if (paths.has(entry.path)) restored.add(entry.path);
    if (identities.has(identityOf(entry))) foundElsewhere.add(identityOf(entry));
  }
  for await (const { path } of readEntries(records)) if (paths.has(path)) unchanged.add(path);
  // Renaming a folder does not mark its files as changed, so the backup has them under their old paths.
  const wasRenamed = (entry: Entry): boolean =>
    foundElsewhere.has(identityOf(entry)) && parentFoldersOf(entry.path).some((folder) => !unchanged.has(folder));
  const mismatches = suspects.filter((entry) => unchanged.has(entry.path) && !wasRenamed(entry));
  return [...new Set(mismatches.map(({ path }) => path))]
    .sort()
    .map((path) => ({ path, kind: restored.has(path) ? "differs" : "missing" }));
}

async function* readEntries(records: AsyncIterator<string>): AsyncGenerator<Entry> {
  for (;;) {
    const { done, value } = await records.next();
    if (done === true) throw new Error("the file lists of the trial restore are cut off");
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
