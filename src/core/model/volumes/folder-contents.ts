// Encodes a folder's files as one JSON text, which is sent to nodes like a config, in chunks if it is long. Permissions
// are kept. Symlinks are stored as links and not followed, so no file outside the folder is included. Pure.

import { canonicalJson } from "../../base/canonical.ts";
import { compareBy } from "../../base/compare.ts";
import { DavitError } from "../../base/errors.ts";

/** File mode, and numeric owner and group (default: 0). */
export type Permissions = { readonly mode: number; readonly uid?: number; readonly gid?: number };
/**
 * `path` is relative to the folder and uses / as separator. The folder itself has the path `FOLDER_ROOT`. `data` is a
 * file's content in Base64, and `to` is a symlink's target.
 */
export type FolderEntry = FileEntry<{ readonly data: string }> | DirectoryOrLink;
export type FileEntry<Contents> = { readonly kind: "file"; readonly path: string } & Permissions & Tracking & Contents;
export type DirectoryOrLink =
  | ({ readonly kind: "directory"; readonly path: string } & Permissions)
  | ({ readonly kind: "link"; readonly path: string; readonly to: string } & Tracking);
/** Set in a writable folder if Git tracked the file when it was deployed. */
export type Tracking = { readonly isTracked?: true };

export const FOLDER_ROOT = ".";
/** Placeholder files, whose only purpose is to keep an empty directory in a Git repository. */
export const PLACEHOLDERS: ReadonlySet<string> = new Set([".gitkeep", ".keep", ".gitignore"]);
/** The maximum number of files in this encoding. A larger folder is stored as an image (see stored-folder.ts). */
export const MAX_FOLDER_FILES = 200;
export const MAX_FOLDER_BYTES = 1_048_576;
/** Limit for the total of files, links and directories, including the folder itself. */
export const MAX_FOLDER_ENTRIES = 1_000;
const MAX_PATH_LENGTH = 4_096;
const MAX_MODE = 0o777;
export const MAX_OWNER_ID = 4_294_967_294;

export function trackingOf({ isTracked }: Tracking): Tracking {
  return isTracked === true ? { isTracked } : {};
}

/** Sorts the entries, so that the same folder always has the same encoding. */
export function encodeFolder(entries: readonly FolderEntry[]): Uint8Array {
  return new TextEncoder().encode(canonicalJson(entries.toSorted(compareBy(({ path }) => path))));
}

/**
 * Returns the entries sorted by path, so that each directory precedes its contents. Throws `invalid_input` if the data
 * is invalid or a path leaves the folder.
 */
export function decodeFolder(bytes: Uint8Array): readonly FolderEntry[] {
  return decodeEntries<{ readonly data: string }>(bytes, MAX_FOLDER_ENTRIES, ({ data }) => typeof data === "string");
}

type Fields = Readonly<Record<string, unknown>>;

/** Like `decodeFolder`, but the caller defines the fields that hold a file's contents. `hasContents` validates them. */
export function decodeEntries<Contents>(
  bytes: Uint8Array,
  maxEntries: number,
  hasContents: (file: Fields) => boolean,
): readonly (FileEntry<Contents> | DirectoryOrLink)[] {
  const isValid = (entry: unknown): entry is FileEntry<Contents> | DirectoryOrLink => isEntry(entry, hasContents);
  let value: unknown;
  try {
    value = JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
  } catch (cause) {
    throw new DavitError("invalid_input", "cannot read a folder's files: the encoded data is damaged", { cause });
  }
  if (!Array.isArray(value) || value.length > maxEntries || !value.every(isValid))
    throw new DavitError("invalid_input", "cannot read a folder's files: their format is invalid");
  const entries = value.toSorted(compareBy((one) => one.path));
  const kinds = new Map(entries.map(({ path, kind }) => [path, kind]));
  const lacksParentDirectory = ({ path }: { readonly path: string }): boolean => {
    const lastSlash = path.lastIndexOf("/");
    return lastSlash !== -1 && kinds.get(path.slice(0, lastSlash)) !== "directory";
  };
  if (kinds.size < entries.length || entries.some(lacksParentDirectory))
    throw new DavitError(
      "invalid_input",
      "cannot read a folder's files: a path is duplicated, or its parent is not a directory",
    );
  return entries;
}

function isEntry(value: unknown, hasContents: (file: Fields) => boolean): boolean {
  if (typeof value !== "object" || value === null) return false;
  const { kind, path, to, mode, uid = 0, gid = 0 } = value as Fields;
  if (!isPathString(path)) return false;
  const isInsideFolder = !path.split("/").some((part) => ["", ".", ".."].includes(part));
  if (!isInsideFolder && (path !== FOLDER_ROOT || kind !== "directory")) return false;
  if (kind === "link") return isPathString(to);
  const hasValidPermissions =
    isIntegerUpTo(mode, MAX_MODE) && isIntegerUpTo(uid, MAX_OWNER_ID) && isIntegerUpTo(gid, MAX_OWNER_ID);
  return hasValidPermissions && (kind === "directory" || (kind === "file" && hasContents(value as Fields)));
}

function isPathString(value: unknown): value is string {
  return typeof value === "string" && value !== "" && value.length <= MAX_PATH_LENGTH && !value.includes("\0");
}

export function isIntegerUpTo(value: unknown, max: number): boolean {
  return Number.isSafeInteger(value) && Number(value) >= 0 && Number(value) <= max;
}
