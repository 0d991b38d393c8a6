// Remembers which parts of the release tests have passed, so that a run can continue after a stop. A result counts
// only while the checkout's files are unchanged.

import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Result } from "./results.ts";

export class Progress {
  readonly #folder: string;

  constructor(checkout: string) {
    this.#folder = join(checkout, "dist", "release-tests", hashFiles(checkout));
    mkdirSync(this.#folder, { recursive: true });
  }

  passedBefore(name: string): Result | undefined {
    const path = join(this.#folder, name);
    if (!existsSync(path)) return undefined;
    const result = JSON.parse(readFileSync(path, "utf8")) as Result;
    return { ...result, note: `${result.note}, in an earlier run` };
  }

  record(result: Result): void {
    const path = join(this.#folder, result.name);
    if (result.failures.length > 0) return rmSync(path, { force: true });
    writeFileSync(`${path}.new`, JSON.stringify(result));
    renameSync(`${path}.new`, path);
  }
}

function hashFiles(checkout: string): string {
  const argv = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
  const hash = new Bun.CryptoHasher("sha256");
  for (const name of execFileSync("git", argv, { cwd: checkout, encoding: "utf8" }).split("\0").sort()) {
    const path = join(checkout, name);
    if (statSync(path, { throwIfNoEntry: false })?.isFile()) hash.update(`\0${name}\0`).update(readFileSync(path));
  }
  return hash.digest("hex").slice(0, 16);
}
