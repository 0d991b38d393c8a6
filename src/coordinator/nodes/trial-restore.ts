// Compares a trial restore with its volume. Each file of the volume that has not changed since the backup began must be in the restored
// data, with the same type, size and checksum. The lists arrive as a stream, and only the differences are kept in memory. Pure.

import { posix } from "node:path";

export type Difference = { readonly path: string; readonly kind: "missing" | "differs" };

/** A record is "FACTS ./PATH". The facts are either a checksum, or a letter for the type with the size. */
type Entry = { readonly facts: string; readonly path: string };

/**
 * Reads three lists, each ended by an empty record: unchanged entries of the volume that the restored data lacks, restored entries that are not
 * among the unchanged ones, and the types and sizes of the entries that were still unchanged after the checksums were read.
 */
export async function differencesOf(records: AsyncIterator<string>): Promise<readonly Difference[]> {
  const suspects = await Array.fromAsync(entriesOf(records));
  const paths = new Set(suspects.flatMap(({ path }) => [path, ...foldersOf(path)]));
  const identities = new Set(suspects.map(identityOf));
  const [restored, foundElsewhere, unchanged] = [new Set<string>(), new Set<string>(), new Set<string>()];
  for await (const entry of entriesOf(records)) {
    if (paths.has(entry.path)) restored.add(entry.path);
    if (identities.has(identityOf(entry))) foundElsewhere.add(identityOf(entry));
  }
  for await (const { path } of entriesOf(records)) if (paths.has(path)) unchanged.add(path);
  // renaming a folder changes only the folder: its files are in the backup under their earlier paths
  const wasRenamed = (entry: Entry): boolean =>
    foundElsewhere.has(identityOf(entry)) && foldersOf(entry.path).some((folder) => !unchanged.has(folder));
  const wrong = suspects.filter((entry) => unchanged.has(entry.path) && !wasRenamed(entry));
  return [...new Set(wrong.map(({ path }) => path))]
    .sort()
    .map((path) => ({ path, kind: restored.has(path) ? "differs" : "missing" }));
}

async function* entriesOf(records: AsyncIterator<string>): AsyncGenerator<Entry> {
  for (;;) {
    const { done, value } = await records.next();
    if (done === true) throw new Error("the file lists of the trial restore are cut off");
    if (value === "") return;
    const at = value.indexOf(" ./");
    yield { facts: value.slice(0, at), path: value.slice(at + " ./".length) };
  }
}

function identityOf({ facts, path }: Entry): string {
  return `${facts}/${posix.basename(path)}`;
}

/** "a/b/c" gives "a" and "a/b". */
function foldersOf(path: string): readonly string[] {
  return [...path.matchAll(/\//g)].map(({ index }) => path.slice(0, index));
}
