// Shows a volume as it was at one moment, at its usual path in a mount namespace of its own. Copies take the place of
// the files and folders that change. All other files are the real ones, so restic knows them from the last backup.
// Hard links would change their ctime, and an overlay would show the files that were created after the moment.

import { type FileHandle, link, mkdir, open, unlink, writeFile } from "node:fs/promises";
import { PassThrough } from "node:stream";
import { invariant } from "#core/base/invariant.ts";
import { parentOf } from "#core/volumes/merge-files.ts";
import { runProgramOrThrow } from "../base/program.ts";
import { fullPath } from "../base/walk.ts";
import { type CopiedVolume, FOLDER_ARCHIVE_OPTIONS, latestListingOf } from "./copy-volume.ts";
import { type FileState, forEachDifference, listStates, pathInput } from "./file-states.ts";
import mountViewScript from "./mount-view.sh" with { type: "text" };

const ERROR_PREFIX = "cannot put the copies in place of their files";

export type VolumeView = {
  /** Absent if all files are read in place. */
  readonly mountNamespace?: string;
  /** Returns a file that was read in place and has changed. Without one, all reads so far have shown the moment. */
  readonly findChange: (signal: AbortSignal) => Promise<FileState | undefined>;
};

/** Rejects if a file that is read in place has vanished since the moment. */
export async function mountView(volume: CopiedVolume, signal: AbortSignal): Promise<VolumeView & AsyncDisposable> {
  const { dataPath, workDir, copies, archived, inPlace } = volume;
  const [tree, live, table] = [`${workDir}/tree`, `${workDir}/live`, `${workDir}/mounts`];
  await buildTree(volume, tree, signal);
  await mkdir(live);
  const copied = new Set([...copies.map(({ state }) => state), ...archived].map(({ path }) => path));
  const mounts = [
    ...[...copied].filter((path) => !copied.has(parentOf(path))),
    ...inPlace.map(({ path }) => path),
  ].sort();
  const lineOf = (path: string): string =>
    `${tableField(copied.has(path) ? tree : live, path)} ${tableField(dataPath, path)} none rbind 0 0\n`;
  await writeFile(table, mounts.map(lineOf).join(""));
  const namespace = await openNamespace([dataPath, live, table], [dataPath, tree], signal);
  const mountNamespace = `/proc/${process.pid}/fd/${namespace.fd}`;
  return {
    mountNamespace,
    findChange: async (readerSignal) => {
      const listing = await listStates(dataPath, latestListingOf(volume), { signal: readerSignal, mountNamespace });
      return await findChangeInView(volume, copied, listing, readerSignal);
    },
    [Symbol.asyncDispose]: () => namespace.close(),
  };
}

/** Puts the copies at their paths, beside empty mount points. The links come last, so that no path leads through one. */
async function buildTree({ copies, archive, inPlace }: CopiedVolume, tree: string, signal: AbortSignal): Promise<void> {
  await mkdir(tree);
  const run = (argv: readonly string[], paths: readonly string[]): Promise<void> =>
    runProgramOrThrow(ERROR_PREFIX, ["xargs", "--null", "--no-run-if-empty", ...argv], {
      signal,
      cwd: tree,
      input: pathInput([...new Set(paths)]),
    });
  const entries = [...inPlace, ...copies.map(({ state }) => state)];
  await run(
    ["mkdir", "--parents"],
    entries.map(({ kind, path }) => (kind === "folder" ? path : parentOf(path))),
  );
  await run(
    ["touch"],
    inPlace.flatMap(({ kind, path }) => (kind === "file" ? path : [])),
  );
  for (const { location, state } of copies) await link(location, fullPath(tree, state.path));
  for (const location of new Map(copies.map((copy) => [copy.state.identity, copy.location])).values())
    await unlink(location);
  const extract = ["tar", "--extract", "--preserve-permissions", "--delay-directory-restore", `--file=${archive}`];
  await runProgramOrThrow(ERROR_PREFIX, [...extract, ...FOLDER_ARCHIVE_OPTIONS], { signal, cwd: tree });
}

/** The table has the format of /etc/fstab, in which any byte can be written as an octal number. */
function tableField(root: string, path: string): string {
  const bytes = Buffer.from(root).toString("latin1") + path.slice(".".length);
  return bytes.replaceAll(/[^\w./-]/g, (byte) => `\\${byte.charCodeAt(0).toString(8).padStart(3, "0")}`);
}

/** The namespace and its mounts end when the handle is closed, and so also when the agent dies. */
async function openNamespace(
  args: readonly string[],
  untrustedFolders: readonly string[],
  signal: AbortSignal,
): Promise<FileHandle> {
  const input = new PassThrough();
  const handles: FileHandle[] = [];
  const output = async (pid: Uint8Array): Promise<void> => {
    handles.push(await open(`/proc/${Number(Buffer.from(pid).toString())}/ns/mnt`));
    input.end();
  };
  const argv = ["unshare", "--mount", "--propagation=slave", "sh", "-c", mountViewScript, "davit-view", ...args];
  await runProgramOrThrow(ERROR_PREFIX, argv, { signal, input, output, untrustedFolders }).catch(
    async (error: unknown) => {
      await handles[0]?.close();
      throw error;
    },
  );
  invariant(handles[0] !== undefined, "the script has printed its process ID");
  return handles[0];
}

/** A mounted file stays readable after its deletion, which changes only its ctime and its number of links. */
async function findChangeInView(
  volume: CopiedVolume,
  copied: ReadonlySet<string>,
  listing: string,
  signal: AbortSignal,
): Promise<FileState | undefined> {
  const mounted = new Map(volume.inPlace.map((state) => [state.path, state]));
  const unexplained = new Map<string, FileState>();
  let changed: FileState | undefined;
  await forEachDifference([volume.listing, listing], signal, (state, isLater) => {
    const earlier = mounted.get(state.path);
    if (earlier === undefined) changed = copied.has(state.path) ? changed : state;
    else if (isLater && wasOnlyDeleted(earlier, state)) unexplained.delete(state.path);
    else unexplained.set(state.path, state);
  });
  return changed ?? unexplained.values().next().value;
}

function wasOnlyDeleted(earlier: FileState, { kind, identity, links, sizeBytes, mtime }: FileState): boolean {
  const isSameFile = kind === "file" && identity === earlier.identity;
  return isSameFile && links < earlier.links && sizeBytes === earlier.sizeBytes && mtime === earlier.mtime;
}
