// Lists the state of each file of a volume, and compares two such listings. They are files on disk, so the agent's
// memory does not grow with the volume. Unlike the listing of a second copy, they are sorted by the time of the last
// change, and lack the number of blocks, which a file system changes by itself.

import { createReadStream } from "node:fs";
import { dirname } from "node:path";
import { isHarmlessFileError } from "../base/file-errors.ts";
import { recordSplitter } from "../base/listing.ts";
import {
  programError,
  type ProgramOptions,
  readProgramOutput,
  runProgram,
  runProgramOrThrow,
} from "../base/program.ts";

export type FileState = {
  /** The whole record. It is equal in two listings if the file has not changed. */
  readonly record: string;
  readonly changedAtMs: number;
  /** Differs between files, also if another disk is mounted inside the volume. */
  readonly identity: string;
  readonly kind: "file" | "folder" | "other";
  readonly links: number;
  readonly sizeBytes: number;
  readonly mtime: string;
  /** Begins with ".". Each character is one byte (latin1). */
  readonly path: string;
};

const RECORD_FORMAT = String.raw`%C@ %D:%i %y %n %s %T@ %p\0`;
/** A write to a named pipe changes its times, but no data on the disk. */
const PIPE_FORMAT = RECORD_FORMAT.replaceAll(/%[CT]@/g, "0");
const ERROR_PREFIX = "cannot list the volume's files";

export function parseFileState(record: string): FileState {
  const [, ctime, identity = "", type, links, size, mtime = "", path = ""] =
    /^(\S+) (\S+) (\S) (\d+) (\d+) (\S+) (.*)$/s.exec(record) ?? [];
  const kind = type === "f" ? "file" : type === "d" ? "folder" : "other";
  const changedAtMs = Number(ctime) * 1_000;
  return { record, changedAtMs, identity, kind, links: Number(links), sizeBytes: Number(size), mtime, path };
}

/** Returns the path as a message shows it. */
export function describePath({ path, kind }: FileState): string {
  const name = JSON.stringify(Buffer.from(path.slice("./".length), "latin1").toString());
  return path === "." ? "the volume's top folder" : `the ${kind === "folder" ? kind : "file"} ${name}`;
}

export function describeChange(state: FileState): string {
  return `${describePath(state)} changed while the volume was read`;
}

/** Returns paths as the input of a program, each with a NUL at its end. */
export function pathInput(paths: readonly string[]): readonly Uint8Array[] {
  return [Buffer.from(paths.map((path) => `${path}\0`).join(""), "latin1")];
}

/** Writes the file `listing`, and returns its path. Sockets are left out, because no backup has them. */
export async function listStates(
  folder: string,
  listing: string,
  options: Pick<ProgramOptions, "signal" | "mountNamespace">,
): Promise<string> {
  const print = (format: string): readonly string[] => ["-fprintf", listing, format];
  await runFind(
    folder,
    ["-type", "s", "-o", "-type", "p", ...print(PIPE_FORMAT), "-o", ...print(RECORD_FORMAT)],
    options,
  );
  const sort = ["sort", "--zero-terminated", "--buffer-size=32M", `--temporary-directory=${dirname(listing)}`];
  await runProgramOrThrow(ERROR_PREFIX, [...sort, "-o", listing, listing], { signal: options.signal });
  return listing;
}

/** Visits the regular files in any order, and needs no disk space. */
export async function forEachFile(folder: string, visit: (state: FileState) => Promise<void>): Promise<void> {
  const output = recordSplitter(async (records) => {
    for (const record of records) await visit(parseFileState(record));
  });
  await runFind(folder, ["-type", "f", "-printf", RECORD_FORMAT], { output });
}

async function runFind(folder: string, expression: readonly string[], options: ProgramOptions): Promise<void> {
  const ignoreError = (line: string): boolean => line.startsWith("find: '.") && isHarmlessFileError(line, false);
  const result = await runProgram(["find", ".", ...expression], { ...options, cwd: folder, ignoreError });
  if (result.stderrLines.length > 0 || result.exitCode > 1) throw programError(ERROR_PREFIX, result);
}

/** The file that has changed last comes last. */
export async function forEachState(listing: string, visit: (state: FileState) => void): Promise<void> {
  const split = recordSplitter(async (records) => {
    for (const record of records) visit(parseFileState(record));
  });
  for await (const bytes of createReadStream(listing)) await split(bytes as Buffer);
}

export async function lastChangeMs(listing: string, signal: AbortSignal): Promise<number> {
  const last = await readProgramOutput(ERROR_PREFIX, ["tail", "--zero-terminated", "--lines=1", listing], { signal });
  return parseFileState(last).changedAtMs;
}

/** Calls `visit` for each record that only one of the listings has. */
export async function forEachDifference(
  [earlier, later]: readonly [string, string],
  signal: AbortSignal,
  visit: (state: FileState, isLater: boolean) => void,
): Promise<void> {
  const output = recordSplitter(async (lines) => {
    for (const line of lines) visit(parseFileState(line.trimStart()), line.startsWith("\t"));
  });
  await runProgramOrThrow(ERROR_PREFIX, ["comm", "--zero-terminated", "-3", earlier, later], { signal, output });
}
