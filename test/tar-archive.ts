// Creates archives for tests with the real tar.

import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** Runs `script` in an empty folder, then `tar -c` with `words`. Returns what tar writes, even if it fails. */
export function tarOf(script: string, words = "."): Buffer {
  const cwd = mkdtempSync(join(tmpdir(), "davit-tar-"));
  try {
    return spawnSync("bash", ["-ec", `${script}\ntar -c ${words}`], { cwd, maxBuffer: 1e8 }).stdout;
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}
