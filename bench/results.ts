// Stores the last result of each benchmark in bench/results, with the commit and the machine that it was measured on.
// docs/performance.md is made from these files.

import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { cpus, totalmem } from "node:os";
import { basename, join } from "node:path";
import type { Row } from "./harness/statistics.ts";

const FOLDER = join(import.meta.dirname, "results");
const BYTES_PER_GIB = 2 ** 30;

export type Result = {
  readonly commit: string;
  readonly machine: string;
  readonly runs: number;
  readonly rows: readonly Row[];
};

/** By the name of the benchmark. */
export type Results = ReadonlyMap<string, Result>;

export function readResults(): Results {
  const read = (file: string): Result => JSON.parse(readFileSync(join(FOLDER, file), "utf8")) as Result;
  return new Map(readdirSync(FOLDER).map((file) => [basename(file, ".json"), read(file)]));
}

/** Returns the last commit that changed the product, or undefined if the product has changes that are not committed. */
export function measuredCommit(): string | undefined {
  const git = (...argv: string[]): string =>
    execFileSync("git", [...argv, "--", "src", "workers", "migrations", "package-lock.json"], {
      cwd: join(import.meta.dirname, ".."),
      encoding: "utf8",
    }).trim();
  return git("status", "--porcelain") === "" ? git("log", "-1", "--abbrev=8", "--format=%h") : undefined;
}

export function writeResult(name: string, { commit, runs, rows }: Omit<Result, "machine">): void {
  const machine = `${cpus().length} cores (${cpus()[0]?.model}) and ${Math.round(totalmem() / BYTES_PER_GIB)} GiB`;
  mkdirSync(FOLDER, { recursive: true });
  writeFileSync(join(FOLDER, `${name}.json`), `${JSON.stringify({ commit, machine, runs, rows }, null, 2)}\n`);
}
