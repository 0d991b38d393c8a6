// Copies some files of a volume to a folder on the same disk, with their attributes. Where the file system has
// reflinks, a copy shares its blocks with the original, and costs neither time nor space.

import { lstat, mkdir, writeFile } from "node:fs/promises";
import { isHarmlessFileError } from "../base/file-errors.ts";
import { programError, runProgram } from "../base/program.ts";
import { checkSpace } from "../base/volume-access.ts";
import { fullPath, ignoreMissingFile } from "../base/walk.ts";
import type { MeasuredFile } from "./choose-copies.ts";
import { type FileState, pathInput } from "./file-states.ts";

/** A copy from the page cache is limited by one core. */
const PARALLEL_COPIES = 2;
const BLOCK_BYTES = 512;
/** The exit code of `xargs` if its program has reported an error. */
const EXIT_PROGRAM_FAILED = 123;

/** `location` is the path of the copy. The names of a file with hard links share one. */
export type FileCopy = { readonly state: FileState; readonly location: Buffer };

export type CopySource = { readonly dataPath: string; readonly copyDisk: string; readonly hasReflinks: boolean };

export async function supportsReflinks(folder: string): Promise<boolean> {
  await writeFile(`${folder}/probe`, "\n");
  return (await runProgram(["cp", "--reflink=always", "probe", "probe-copy"], { cwd: folder })).exitCode === 0;
}

/** A file that is gone counts as empty. */
export function measureFiles(dataPath: string, files: readonly FileState[]): Promise<readonly MeasuredFile[]> {
  return Promise.all(
    files.map(async (file) => {
      const stats = await ignoreMissingFile(lstat(fullPath(dataPath, file.path)));
      const { blocks = 0, birthtimeMs = 0, mtimeMs = 0 } = stats ?? {};
      return { ...file, diskBytes: blocks * BLOCK_BYTES, createdAtMs: birthtimeMs, modifiedAtMs: mtimeMs };
    }),
  );
}

export function diskBytesOf(files: readonly MeasuredFile[]): number {
  return files.reduce((sum, { diskBytes }) => sum + diskBytes, 0);
}

/** A copy is right only if a later listing shows that its file has not changed. Rejects if the disk lacks the space. */
export async function copyFiles(
  { dataPath, copyDisk, hasReflinks }: CopySource,
  files: readonly MeasuredFile[],
  target: string,
  signal: AbortSignal,
): Promise<readonly FileCopy[]> {
  const names = Map.groupBy(files, ({ identity }) => identity);
  const distinct = [...names.values()].flatMap((same) => same.slice(0, 1));
  await checkSpace(copyDisk, { bytes: hasReflinks ? 0 : diskBytesOf(distinct), inodes: distinct.length });
  const copies = shareBySize(distinct).map(async (share, index) => {
    const folder = `${target}/${index}`;
    await runCopy(dataPath, share, folder, signal);
    return share.flatMap(({ identity, path }) =>
      (names.get(identity) ?? []).map((state) => ({ state, location: fullPath(folder, path) })),
    );
  });
  return (await afterAll(copies)).flat();
}

/** Like `Promise.all`, but also waits after a failure, so that no program writes to a folder that is being removed. */
export async function afterAll<Result>(promises: readonly Promise<Result>[]): Promise<readonly Result[]> {
  await Promise.allSettled(promises);
  return await Promise.all(promises);
}

function shareBySize(files: readonly MeasuredFile[]): readonly (readonly MeasuredFile[])[] {
  const shares = Array.from({ length: PARALLEL_COPIES }, () => ({ bytes: 0, files: [] as MeasuredFile[] }));
  for (const file of files.toSorted((a, b) => b.diskBytes - a.diskBytes)) {
    const smallest = shares.reduce((a, b) => (b.bytes < a.bytes ? b : a));
    smallest.bytes += file.diskBytes;
    smallest.files.push(file);
  }
  return shares.map((share) => share.files).filter(({ length }) => length > 0);
}

async function runCopy(
  dataPath: string,
  files: readonly FileState[],
  folder: string,
  signal: AbortSignal,
): Promise<void> {
  await mkdir(folder, { recursive: true });
  const copy = ["cp", "--archive", "--reflink=auto", "--parents", `--target-directory=${folder}`];
  const result = await runProgram(["xargs", "--null", ...copy], {
    signal,
    cwd: dataPath,
    input: pathInput(files.map(({ path }) => path)),
    untrustedFolders: [dataPath, folder],
    // An open file cannot vanish, so an error while it is read comes from the disk.
    ignoreError: (line) => !line.startsWith("cp: error ") && isHarmlessFileError(line, false),
  });
  if (result.stderrLines.length > 0 || ![0, EXIT_PROGRAM_FAILED].includes(result.exitCode))
    throw programError("cannot copy the files that change", result);
}
