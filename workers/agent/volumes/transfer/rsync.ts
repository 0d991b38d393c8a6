// Runs `rsync` on the source and target nodes of a copy. On the target, `rsync` runs in daemon mode and is confined to
// the staging volume (the temporary volume that receives the copy). The two sides communicate over a pipe between the
// nodes.

import { mkdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import type { SendStep } from "#core/protocol/volume-transfer-calls.ts";
import type { Timer } from "#ports/clock.ts";
import { isDiskFull, isHarmlessFileError, isRsyncSummary } from "../base/file-errors.ts";
import type { OperationContext, VolumeOperation } from "../base/operation.ts";
import { servePeer, withPeerCommand } from "../base/peer-pipe.ts";
import { runProgramOrThrow, programError, runProgram } from "../base/program.ts";
import { listingsDirOf, sendListPathOf } from "../base/scan-changes.ts";
import { dataPathOf, isSpaceUsedUp, noSpaceError } from "../base/volume-access.ts";
import { COPIED_XATTRS } from "./archives.ts";

const RSYNC_MODULE = "staging";
const SPACE_CHECK_INTERVAL_MS = 100;
const PROGRESS_INTERVAL_MS = 500;
const PROGRESS_OPTIONS = ["--info=progress2", "--no-human-readable"];
/**
 * The exit codes after `rsync` has skipped some files. The sender checks the error messages to decide whether that is a
 * failure. In the last pass of a copy (`isFinal`), a skipped file is always a failure.
 */
const PARTIAL_EXIT_CODES: ReadonlySet<number> = new Set([23, 24]);

const ATTRIBUTE_OPTIONS = [
  ..."--perms --times --owner --group --numeric-ids --acls --xattrs".split(" "),
  ...COPIED_XATTRS.map((pattern) => `--filter=+x ${pattern}`),
  "--filter=-x *",
];

/**
 * Returns rsync's options for one step. A file in the staging volume can be hard-linked to a file of the previous
 * replica, so rsync must never change a file in place. The `delete` step therefore copies no attributes. If the source
 * had replaced a file with a folder of the same name, rsync would otherwise set the folder's time on the staged file.
 */
async function stepOptions(step: SendStep, sendListPath: string): Promise<readonly string[]> {
  if (step.kind === "delete")
    return "--recursive --links --devices --specials --delete --existing --ignore-existing --ignore-errors".split(" ");
  // rsync updates the top folder only if the file list is not empty. For an empty list, send just that folder.
  if ((await stat(sendListPath)).size === 0) return [...ATTRIBUTE_OPTIONS, "--dirs", "--exclude=/*"];
  return [
    ...ATTRIBUTE_OPTIONS,
    // With --ignore-times, rsync rewrites each listed file, even if only its mode or owner differs.
    ..."--from0 --ignore-times --force --links --hard-links --devices --specials".split(" "),
    `--files-from=${sendListPath}`,
    // `--sparse` and `--compress` are slow, so they are used only for sparse files. `holeBytes` is the size of the
    // files' holes, and `space` is the disk space that the files occupy. Without `--compress`, holes are sent as zeros.
    ...(step.holeBytes > 0 ? ["--sparse"] : []),
    ...(step.holeBytes > step.space.bytes ? ["--compress"] : []),
  ];
}

export const sendFiles: VolumeOperation<"sendFiles"> = async (context, request) => {
  const { volume, step, peer, isFinal } = request;
  const path = await dataPathOf(context, volume);
  const options = await stepOptions(step, sendListPathOf(await listingsDirOf(context, request)));
  const output = step.kind === "update" && !isFinal ? progressReader(context) : undefined;
  await withPeerCommand(context, peer, async (command) => {
    const argv = [
      "rsync",
      ...options,
      ...(output ? PROGRESS_OPTIONS : []),
      `--rsh=${command}`,
      `${path}/`,
      `peer::${RSYNC_MODULE}/`,
    ];
    const ignoreError = (line: string): boolean => isHarmlessFileError(line, isFinal) || isRsyncSummary(line);
    const result = await runProgram(argv, {
      signal: context.signal,
      ignoreError,
      untrustedFolders: [path],
      ...(output && { output }),
    });
    if (
      result.exitCode === 0 ||
      (PARTIAL_EXIT_CODES.has(result.exitCode) && !isFinal && result.stderrLines.length === 0)
    )
      return;
    if (result.stderrLines.some(isDiskFull)) throw noSpaceError("the disk of the target node is full");
    throw programError(`cannot copy volume ${volume}`, result);
  });
  return null;
};

/** rsync prints a line for each file, so most of them are skipped. A chunk may begin or end within a line. */
function progressReader({ clock, reportProgress }: OperationContext): (bytes: Uint8Array) => void {
  let nextAtMs = 0;
  return (bytes) => {
    if (clock.bootMs() < nextAtMs) return;
    const [, done] = /^.*\r *(\d+) /s.exec(Buffer.from(bytes).toString("latin1")) ?? [];
    if (done === undefined) return;
    nextAtMs = clock.bootMs() + PROGRESS_INTERVAL_MS;
    reportProgress?.({ doneBytes: Number(done), totalBytes: 0 });
  };
}

export const receiveFiles: VolumeOperation<"receiveFiles"> = async (context, { volume, staging, peer }) => {
  const path = await dataPathOf(context, staging);
  const config = `${context.runtimeDir}/${staging}.rsyncd.conf`;
  const log = `${context.runtimeDir}/${staging}.rsyncd.log`;
  await mkdir(context.runtimeDir, { recursive: true });
  await writeFile(config, daemonConfig(path, log));
  try {
    const argv = ["rsync", "--server", "--daemon", `--config=${config}`, "."];
    const result = await runWithDiskSpaceCheck(context, path, (signal) =>
      servePeer({ ...context, signal }, peer, argv),
    );
    // Errors about single files are ignored here, because the sender receives and checks them.
    if (result.exitCode !== 0 && !PARTIAL_EXIT_CODES.has(result.exitCode)) {
      const stderrLines = [
        ...result.stderrLines,
        ...(await readFile(log, "utf8").catch(() => "")).split("\n").slice(-6, -1),
      ];
      if (stderrLines.some(isDiskFull)) throw noSpaceError("the disk is full");
      throw programError(`cannot receive volume ${volume}`, { ...result, stderrLines });
    }
  } finally {
    for (const file of [config, log]) await rm(file, { force: true });
  }
  await runProgramOrThrow("cannot sync the disk", ["sync", "--file-system", path], { signal: context.signal });
  return null;
};

/**
 * Uses chroot when running as root. Without chroot, the daemon would rewrite the targets of absolute symbolic links.
 */
function daemonConfig(path: string, log: string): string {
  const privileges = process.getuid?.() === 0 ? ["use chroot = yes", "uid = 0", "gid = 0"] : ["use chroot = no"];
  const module = [`path = ${path}`, "read only = no", "write only = yes", "numeric ids = yes", "munge symlinks = no"];
  return [`log file = ${log}`, "reverse lookup = no", `[${RSYNC_MODULE}]`, ...module, ...privileges, ""].join("\n");
}

/**
 * Aborts `run` before the disk is full. The check before the copy is not enough, because the data can grow and other
 * programs write too.
 */
async function runWithDiskSpaceCheck<Result>(
  { clock, signal }: OperationContext,
  path: string,
  run: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const abort = new AbortController();
  let timer: Timer | undefined;
  const check = async (): Promise<void> => {
    if (await isSpaceUsedUp(path).catch(() => false)) abort.abort(noSpaceError("the copy would have filled the disk"));
    if (!abort.signal.aborted) timer = clock.after(SPACE_CHECK_INTERVAL_MS, () => void check());
  };
  void check();
  try {
    return await run(AbortSignal.any([signal, abort.signal]));
  } finally {
    abort.abort();
    timer?.cancel();
  }
}
