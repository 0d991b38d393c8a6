// Lists files by their contents, so that a local folder, a deployment and a volume can be compared. Pure.

import { canonicalJson } from "../base/canonical.ts";
import {
  FOLDER_ROOT,
  type FolderEntry,
  PLACEHOLDERS,
  type Tracking,
  trackingOf,
} from "../model/volumes/folder-contents.ts";
import type { KnownFiles } from "../model/volumes/sent-files.ts";
import type { LocalEntry } from "../model/volumes/stored-folder.ts";

/** `content` identifies the entry's kind and content. Owners and times do not count: they differ between checkouts. */
export type ListedFile = { readonly path: string; readonly content: string; readonly isSqlite?: true };
export type Hash = (bytes: Uint8Array) => string;

export const DIRECTORY = "directory";
const SQLITE_HEADER = "SQLite format 3\0";
/** A listing ends after this size, which allows 400 bytes for each entry of the largest folder. */
export const MAX_LISTING_BYTES = 8_000_000;

/** A link's target is hashed, so that a listing has a bounded size. */
export function linkContent(to: string, hash: Hash): string {
  return `link ${hash(Buffer.from(to))}`;
}

export function fileContent(mode: number, sha256: string): string {
  return `${(mode & 0o100) === 0 ? "file" : "program"} ${sha256}`;
}

/** `start` is the beginning of a file. */
export function sqliteField(start: Uint8Array): Pick<ListedFile, "isSqlite"> {
  return Buffer.from(start.subarray(0, SQLITE_HEADER.length)).toString() === SQLITE_HEADER ? { isSqlite: true } : {};
}

export function bytesOf(file: Extract<FolderEntry | LocalEntry, { readonly kind: "file" }>): Uint8Array {
  return "data" in file ? Buffer.from(file.data, "base64") : file.read();
}

export function listEntries(
  entries: readonly (FolderEntry | LocalEntry)[],
  hash: Hash,
): readonly (ListedFile & Tracking)[] {
  return entries.flatMap((entry) => {
    const { path } = entry;
    if (entry.kind === "directory") return path === FOLDER_ROOT ? [] : { path, content: DIRECTORY };
    if (entry.kind === "link") return { path, content: linkContent(entry.to, hash), ...trackingOf(entry) };
    const bytes = bytesOf(entry);
    return { path, content: fileContent(entry.mode, hash(bytes)), ...sqliteField(bytes), ...trackingOf(entry) };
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
