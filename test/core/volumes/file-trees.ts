// Describes folders for the tests of edits, as the texts of their files by path.

import * as fc from "fast-check";
import { hashBytes } from "#compose-disk/read-file.ts";
import type { LocalFolder } from "#core/volumes/choose-edits.ts";
import { DIRECTORY, fileContent, type ListedFile, sqliteField } from "#core/volumes/folder-changes.ts";
import { parentsOf } from "#core/volumes/merge-files.ts";

/** The text "/" stands for a directory. */
export type Files = Readonly<Record<string, string>>;

export function listed(files: Files): readonly ListedFile[] {
  const parents = Object.keys(files).flatMap(parentsOf);
  return Object.entries({ ...Object.fromEntries(parents.map((path) => [path, "/"])), ...files }).map(([path, text]) => {
    const bytes = Buffer.from(text);
    return { path, content: text === "/" ? DIRECTORY : fileContent(0o644, hashBytes(bytes)), ...sqliteField(bytes) };
  });
}

/** Git ignores everything that is named `vendor` or `uploads`, and tracks the rest, unless its name starts with `draft`. */
export function localFolder(files: Files): Omit<LocalFolder, "deployed"> {
  const ignoredPartOf = (path: string) => /^(.*?\/)??(vendor|uploads)(?=\/|$)/.exec(path)?.[0];
  const isTracked = ({ path, content }: ListedFile) =>
    content !== DIRECTORY && !ignoredPartOf(path) && !path.includes("draft");
  const local = listed(files).map((file) => ({ ...file, ...(isTracked(file) && { isTracked: true as const }) }));
  return { local, ignoredPartOf, ignoredMounts: [], mountPoints: [] };
}

/** Makes folders that share many of their files. */
export function trees(
  count: number,
  names: readonly string[] = ["a", "b", "vendor", "draft"],
): fc.Arbitrary<readonly Files[]> {
  const paths = fc.array(fc.constantFrom(...names), { minLength: 1, maxLength: 3 }).map((parts) => parts.join("/"));
  const files = fc.dictionary(paths, fc.constantFrom("1", "2", "3"), { maxKeys: 5 });
  const withoutClashes = (all: Files): Files =>
    Object.fromEntries(
      Object.entries(all).filter(([path]) => !Object.keys(all).some((other) => other.startsWith(`${path}/`))),
    );
  return fc
    .tuple(files, fc.array(files, { minLength: count, maxLength: count }))
    .map(([shared, own]) => own.map((one) => withoutClashes({ index: "1", ...shared, ...one })));
}
