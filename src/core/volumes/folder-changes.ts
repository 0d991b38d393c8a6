// Compares a local folder with the volume that takes its place. A deployment may replace the volume's files only if
// they are still those that an earlier deployment has sent. Pure.

import { canonicalJson } from "../base/canonical.ts";
import { FOLDER_ROOT, type FolderEntry, PLACEHOLDERS } from "../model/volumes/folder-contents.ts";
import type { KnownFiles } from "../model/volumes/sent-files.ts";
import type { LocalEntry } from "../model/volumes/stored-folder.ts";

/** `content` identifies the entry's kind and content. Owners and times do not count: they differ between checkouts. */
export type ListedFile = { readonly path: string; readonly content: string };
export type Hash = (bytes: Uint8Array) => string;

export const DIRECTORY = "directory";
/** A listing ends after this size, which allows 400 bytes for each entry of the largest folder. */
export const MAX_LISTING_BYTES = 8_000_000;

/** A link's target is hashed, so that a listing has a bounded size. */
export function linkContent(to: string, hash: Hash): string {
  return `link ${hash(Buffer.from(to))}`;
}

export function fileContent(mode: number, sha256: string): string {
  return `${(mode & 0o100) === 0 ? "file" : "program"} ${sha256}`;
}

export function bytesOf(file: Extract<FolderEntry | LocalEntry, { readonly kind: "file" }>): Uint8Array {
  return "data" in file ? Buffer.from(file.data, "base64") : file.read();
}

export function listEntries(entries: readonly (FolderEntry | LocalEntry)[], hash: Hash): readonly ListedFile[] {
  return entries.flatMap((entry) => {
    const { path } = entry;
    if (entry.kind === "directory") return path === FOLDER_ROOT ? [] : { path, content: DIRECTORY };
    if (entry.kind === "link") return { path, content: linkContent(entry.to, hash) };
    return { path, content: fileContent(entry.mode, hash(bytesOf(entry))) };
  });
}

/** Directories do not count, because Docker creates some as mount points. */
export function digestOfFiles(files: readonly ListedFile[], hash: Hash): string {
  const sorted = files.filter(({ content }) => content !== DIRECTORY).toSorted((a, b) => (a.path < b.path ? -1 : 1));
  return hash(Buffer.from(canonicalJson(sorted.map(({ path, content }) => ({ path, content })))));
}

/** Returns the digest of the sent files that a volume has, or undefined if a task has written to it. */
export function findSentDigest(stored: readonly ListedFile[], known: KnownFiles, hash: Hash): string | undefined {
  const emptyHash = hash(new Uint8Array());
  const stubs = stored.filter(({ path, content }) => known.mountPoints.includes(path) && content.endsWith(emptyHash));
  // An empty file at a mount point may also have been sent.
  return [stored, stored.filter((file) => !stubs.includes(file))]
    .map((files) => digestOfFiles(files, hash))
    .find((digest) => known.digests.includes(digest));
}

export function hasOnlyPlaceholders(files: readonly ListedFile[]): boolean {
  return files.every(({ path, content }) => content === DIRECTORY || PLACEHOLDERS.has(path.split("/").at(-1) ?? ""));
}

export type FolderComparison = {
  readonly local: readonly ListedFile[];
  readonly stored: readonly ListedFile[];
  readonly sentDigest: string | undefined;
  /** The files that were last sent, if they are known. */
  readonly sent?: readonly ListedFile[] | undefined;
  /** The paths in the volume at which an empty file or directory is created for another mount. */
  readonly mountPoints: readonly string[];
};

export type FolderVerdict =
  | { readonly kind: "same" | "replace" }
  /**
   * `paths` are the user's changed files that the volume lacks, or has with another content. At the `riskyPaths` among
   * them, the volume may have a task's writes.
   */
  | { readonly kind: "written"; readonly paths: readonly string[]; readonly riskyPaths: readonly string[] };

export function compareFolder(
  { local, stored, sentDigest, sent = [], mountPoints }: FolderComparison,
  hash: Hash,
): FolderVerdict {
  const localPaths = new Set(local.map(({ path }) => path));
  const emptyHash = hash(new Uint8Array());
  const added = stored.filter(({ path }) => !localPaths.has(path));
  const stubs = added.filter(({ path, content }) => mountPoints.includes(path) && content.endsWith(emptyHash));
  const digest = digestOfFiles(
    stored.filter((file) => !stubs.includes(file)),
    hash,
  );
  if (digest === digestOfFiles(local, hash)) return { kind: "same" };
  const parents = new Set(stored.map(({ path }) => path.slice(0, path.lastIndexOf("/") + 1)));
  const hasNewDirectory = added.some(
    ({ path, content }) => content === DIRECTORY && !parents.has(`${path}/`) && !mountPoints.includes(path),
  );
  if (digest === sentDigest && !hasNewDirectory) return { kind: "replace" };
  const [now, before] = [contentsByPath(stored), contentsByPath(sent)];
  const paths = local
    .filter(({ path, content }) => ![DIRECTORY, now.get(path), before.get(path)].includes(content))
    .map(({ path }) => path)
    .sort();
  return {
    kind: "written",
    paths,
    riskyPaths: paths.filter((path) => now.has(path) && now.get(path) !== before.get(path)),
  };
}

function contentsByPath(files: readonly ListedFile[]): ReadonlyMap<string, string> {
  return new Map(files.map(({ path, content }) => [path, content]));
}
