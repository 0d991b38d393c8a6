// Reads files on this machine, such as those in paths.ts and the user's SSH files.

import { existsSync, readFileSync } from "node:fs";
import { DavitError } from "#core/base/errors.ts";

/** Returns "" if the file does not exist. */
export function readFileOrEmpty(path: string): string {
  return existsSync(path) ? readFileSync(path, "utf8") : "";
}

export function readOrThrow(file: string): string {
  try {
    return readFileSync(file, "utf8");
  } catch (cause) {
    throw new DavitError("invalid_input", `cannot read ${file}`, { cause });
  }
}
