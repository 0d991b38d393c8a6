// Reads the files of davit's installation on this machine, such as those in paths.ts, which may not exist.

import { existsSync, readFileSync } from "node:fs";

/** Returns "" if the file does not exist. */
export function readFileOrEmpty(path: string): string {
  return existsSync(path) ? readFileSync(path, "utf8") : "";
}
