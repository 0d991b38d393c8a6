// Reads files from disk for the Compose loader. Only regular files up to a maximum size are read; other cases
// (directory, missing, too large, unreadable) are returned as results, not thrown.

import { createHash } from "node:crypto";
import { closeSync, fstatSync, lstatSync, openSync, readFileSync, statSync } from "node:fs";
import { constants } from "node:fs";
import type { FileContent } from "#compose/tree/disk.ts";
import { MAX_FILE_BYTES } from "#compose/tree/parse.ts";
import { reasonOf } from "#core/base/errors.ts";
import { tryRead } from "#disk/read-file.ts";
import { readFolder } from "./read-folder.ts";

const EXECUTE_BITS = 0o111;

/** Reads the file at an absolute path, following symlinks. Never blocks on a pipe or device. */
export function readDiskFile(path: string): FileContent {
  const folder: FileContent = { kind: "directory", readContents: () => readFolder(path) };
  let fd: number | undefined;
  try {
    fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
    const stat = fstatSync(fd);
    if (stat.isDirectory()) return { ...folder, isLink: lstatSync(path).isSymbolicLink() };
    if (!stat.isFile()) return { kind: "failed", reason: "it is not a regular file" };
    const permissions = { mode: stat.mode & 0o777, uid: stat.uid, gid: stat.gid };
    if (stat.size > MAX_FILE_BYTES)
      return { kind: "tooLarge", size: stat.size, read: () => readFileSync(path), permissions };
    return { kind: "file", bytes: readFileSync(fd), isExecutable: (stat.mode & EXECUTE_BITS) !== 0, permissions };
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === "ENOENT" || code === "ENOTDIR") return { kind: "missing" };
    // An unreadable directory, such as a database's data directory, is not an error yet: its content may not be needed.
    if (code === "EISDIR" || (code === "EACCES" && isFolder(path))) return folder;
    return { kind: "failed", reason: code === "EACCES" ? "permission denied" : reasonOf(error) };
  } finally {
    if (fd !== undefined) closeSync(fd);
  }
}

function isFolder(path: string): boolean {
  return tryRead(() => statSync(path).isDirectory()) ?? false;
}

/** Returns the SHA-256 hash in lower-case hex. */
export function hashBytes(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}
