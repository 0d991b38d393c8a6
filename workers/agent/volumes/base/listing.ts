// Lists the files of a volume. The programs `find` and `sort` write the listings to disk, so the agent's memory use
// does not depend on the number of files.

import { createHash } from "node:crypto";
import { mkdir, rm } from "node:fs/promises";
import { isHarmlessFileError } from "./file-errors.ts";
import { runProgramOrThrow, programError, runProgram } from "./program.ts";

/**
 * The `find -printf` format of a listing's records. The inode number and ctime reveal a change even if the size and
 * mtime stay the same. They also reveal when a path refers to a different file because a folder was renamed.
 */
const RECORD_FORMAT = String.raw`%i %C@ %y %n %b %s %p\0`;

/** A record of a listing. Paths are decoded as latin1, which preserves names that are not valid UTF-8. */
export type FileRecord = {
  readonly inode: string;
  readonly isRegular: boolean;
  readonly links: number;
  readonly allocatedBytes: number;
  readonly sizeBytes: number;
  readonly path: string;
};

export function parseRecord(text: string): FileRecord {
  const [, inode = "", type, links, blocks, size, path = ""] =
    /^(\d+) \S+ (\S) (\d+) (\d+) (\d+) (.*)$/s.exec(text) ?? [];
  const allocatedBytes = Number(blocks) * 512;
  return { inode, isRegular: type === "f", links: Number(links), allocatedBytes, sizeBytes: Number(size), path };
}

/**
 * Returns a function that takes the chunks of a stream. For each chunk, it calls `onRecords` with the NUL-terminated
 * records that end in that chunk.
 */
export function recordSplitter(onRecords: (records: string[]) => Promise<void>): (bytes: Uint8Array) => Promise<void> {
  let partial = "";
  return (bytes) => {
    const records = (partial + Buffer.from(bytes).toString("latin1")).split("\0");
    partial = records.pop() ?? "";
    return onRecords(records);
  };
}

export type ListOptions = {
  /** A folder for temporary files. */
  readonly workDir: string;
  /** True if the volume's containers are stopped or paused, so that no file may change. */
  readonly isVolumeIdle: boolean;
  readonly signal: AbortSignal;
  /** Optional output files: the sorted listing, and the paths of all entries that are not regular files. */
  readonly outputs?: { readonly listing: string; readonly nonRegular: string };
  /** A regular file that has changed after this time gets a record that equals none of another listing. */
  readonly flushedAtMs?: number | undefined;
};

/**
 * Returns a hash of the files' names, types, modes and owners, and of the sizes and times of regular files. Times are
 * cut to seconds, because not every file system stores fractions. Sockets are skipped: they belong to running programs.
 * With `isVolumeIdle`, a file that vanishes during the listing is an error.
 */
export async function listAndHashFiles(
  path: string,
  { workDir, isVolumeIdle, signal, outputs, flushedAtMs }: ListOptions,
): Promise<string> {
  await mkdir(workDir, { recursive: true, mode: 0o700 });
  const attributesPath = `${workDir}/attributes`;
  const actions = [
    ["-type", "f", "-fprintf", attributesPath, String.raw`f %m %U %G %s %Ts %p\0`],
    ["!", "-type", "f", "-fprintf", attributesPath, String.raw`%y %m %U %G %p\0`],
    ...(outputs === undefined
      ? []
      : [
          printRecordAction(outputs.listing, flushedAtMs),
          ["!", "-type", "f", "!", "-path", ".", "-fprint0", outputs.nonRegular],
        ]),
  ];
  const expression = ["!", "-type", "s", "(", ...actions.flatMap((action) => [",", ...action]).slice(1), ")"];
  const errorPrefix = "cannot list the volume's files";
  const result = await runProgram(["find", ".", ...expression], {
    cwd: path,
    signal,
    // `%Ts` is the same in every time zone. Without TZ, it checks /etc/localtime for each file, which triples the time.
    env: { TZ: "UTC0" },
    ignoreError: (line) => isHarmlessFileError(line, isVolumeIdle),
  });
  if (result.stderrLines.length > 0 || result.exitCode > 1) throw programError(errorPrefix, result);
  const sort = ["sort", "--zero-terminated", "--buffer-size=32M", `--temporary-directory=${workDir}`];
  if (outputs !== undefined)
    await runProgramOrThrow(errorPrefix, [...sort, "-o", outputs.listing, outputs.listing], { signal });
  const hash = createHash("sha256");
  await runProgramOrThrow(errorPrefix, [...sort, attributesPath], {
    signal,
    output: (bytes) => void hash.update(bytes),
  });
  await rm(attributesPath);
  return hash.digest("hex");
}

/** A file that was written after the flush may change again with the same ctime, so the next pass must send it again. */
function printRecordAction(listing: string, flushedAtMs: number | undefined): readonly string[] {
  const print = ["-fprintf", listing, RECORD_FORMAT];
  if (flushedAtMs === undefined) return print;
  const printUnique = ["-fprintf", listing, RECORD_FORMAT.replace("%C@", `%C@?${flushedAtMs}`)];
  return ["-type", "f", "-newerct", `@${flushedAtMs / 1_000}`, ...printUnique, "-o", ...print];
}
