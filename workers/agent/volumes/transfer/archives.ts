// Exports a volume as a tar archive, and unpacks an imported archive into a staging (temporary) volume.

import { chmod, chown, stat } from "node:fs/promises";
import { DavitError } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import type { DeletePreviousOptions } from "#core/protocol/volume-transfer-calls.ts";
import { checkNoUnmanagedContainers } from "../base/check-containers.ts";
import { isDiskFull, isHarmlessFileError } from "../base/file-errors.ts";
import type { OperationContext, VolumeOperation } from "../base/operation.ts";
import { checkIsPlainFolder } from "../base/plain-folder.ts";
import { runProgramOrThrow, programError, runProgram } from "../base/program.ts";
import { availableSpace, usedSpace } from "../base/space.ts";
import { createStaging, discardStaging } from "../base/staging.ts";
import { sourcePathOf, isSpaceUsedUp, noSpaceError } from "../base/volume-access.ts";
import { heldViewOf } from "../moment/held-moments.ts";
import { readOnceAtOneMoment, readView } from "../moment/read-once.ts";
import { checkDeletable, checkUnused, deletePreviousData, fingerprintData } from "../store/previous-data.ts";
import withoutUserNamesScript from "./without-user-names.sh" with { type: "text" };

/**
 * The extended attributes that are copied. Those that belong to the host's security policy, such as SELinux labels, are
 * left out.
 */
export const COPIED_XATTRS = ["user.*", "trusted.*", "security.capability", "security.NTACL"];
const ATTRIBUTE_OPTIONS = [
  "--numeric-owner",
  "--acls",
  "--xattrs",
  ...COPIED_XATTRS.map((name) => `--xattrs-include=${name}`),
];
/**
 * Free space is checked each time this many bytes were unpacked. The disk cannot fill up between two checks, because
 * davit leaves a much larger reserve free.
 */
const SPACE_CHECK_INTERVAL_BYTES = 1024 * 1024;

const HIDE_USER_NAMES_ARGV = ["unshare", "--mount", "sh", "-c", withoutUserNamesScript, "davit-export"];

export const exportArchive: VolumeOperation<"exportArchive"> = async (context, request) => {
  const { volume, momentId, mayPause = false } = request;
  const path = await sourcePathOf(context, volume);
  const read = (mountNamespace?: string): Promise<void> => writeArchive(context, path, mountNamespace);
  if (momentId !== undefined) return { liveReason: await readView(context, () => heldViewOf(momentId, volume), read) };
  return mayPause ? { liveReason: await readOnceAtOneMoment(context, volume, read) } : await read().then(() => null);
};

/**
 * A file that changes meanwhile is no error. If possible, `HIDE_USER_NAMES_ARGV` hides the host's user and group names
 * from `tar`, so that it writes numeric IDs into ACLs.
 */
async function writeArchive(
  { output, signal }: OperationContext,
  path: string,
  mountNamespace?: string,
): Promise<void> {
  const canHideNames = (await runProgram([...HIDE_USER_NAMES_ARGV, "true"], { signal })).exitCode === 0;
  const tar = [
    ..."tar --create --sparse --ignore-failed-read --warning=no-file-ignored".split(" "),
    ...ATTRIBUTE_OPTIONS,
    "--pax-option=delete=atime,delete=ctime,delete=mtime",
    `--directory=${path}`,
    ".",
  ];
  const argv = canHideNames ? [...HIDE_USER_NAMES_ARGV, ...tar] : tar;
  const { exitCode, stderrLines } = await runProgram(argv, {
    output,
    signal,
    ignoreError: (line) => isHarmlessFileError(line, false),
    untrustedFolders: [path],
    mountNamespace,
  });
  // tar pads an unreadable file with zeros, calls that a warning, and exits with 0.
  if (stderrLines.length === 0 && exitCode <= 1) return;
  throw programError("cannot read the data", {
    exitCode,
    stderrLines: stderrLines.map((line) => line.replace(" Warning:", "")),
  });
}

/**
 * Unpacks an archive into a staging volume. The top folder gets the owner and mode of the existing volume, unless the
 * archive has its own entry for that folder.
 */
export const importArchive: VolumeOperation<"importArchive"> = async (context, request) => {
  const { volume, staging, deletePrevious } = request;
  await checkNoUnmanagedContainers(context.volumes, volume);
  await checkIsPlainFolder(await context.volumes.inspect(volume));
  if (deletePrevious !== undefined) await checkUnused(context, volume);
  // The upload may last for hours, and a task may have the volume meanwhile.
  const fingerprint = deletePrevious && (await fingerprintData(context, volume));
  const previousPath = (await context.volumes.inspect(volume))?.path;
  const previousStats = previousPath === undefined ? undefined : await stat(previousPath).catch(() => undefined);
  const replacedFiles = previousPath === undefined ? 0 : await countFiles(previousPath, context.signal);
  let isPreviousDataDeleted = false;
  const makeSpace = async (): Promise<void> => {
    if (isPreviousDataDeleted || replacedFiles === 0) throw noSpaceError("the archive does not fit");
    if (fingerprint === undefined) throw noSpaceBesidePreviousDataError();
    await checkDeletable(context, volume, fingerprint);
    isPreviousDataDeleted = true;
    // This byte tells the coordinator that the previous data is about to be deleted.
    await context.output(Uint8Array.of(1));
    await deletePreviousData(context, volume);
  };
  try {
    const path = await createStaging(context, staging);
    if (deletePrevious !== undefined)
      await checkFitsWithoutPreviousData(path, previousStats && previousPath, deletePrevious);
    if (previousStats !== undefined) {
      await chown(path, previousStats.uid, previousStats.gid);
      await chmod(path, previousStats.mode);
    }
    await unpack(context, path, makeSpace);
    return { replacedFiles, isPreviousDataDeleted };
  } catch (error) {
    await discardStaging(context, staging);
    throw error;
  }
};

/** Rejects if the archive would not fit even after the previous data was deleted. */
async function checkFitsWithoutPreviousData(
  path: string,
  previousPath: string | undefined,
  { neededBytes }: DeletePreviousOptions,
): Promise<void> {
  const { bytes } = await availableSpace(path, previousPath === undefined ? undefined : await usedSpace(previousPath));
  if (neededBytes > bytes)
    throw noSpaceError(
      `the archive needs ${formatBytes(neededBytes)}, and even without the volume's data only ${formatBytes(bytes)} are available, so nothing was changed`,
    );
}

async function unpack(
  { input, signal }: OperationContext,
  path: string,
  makeSpace: () => Promise<void>,
): Promise<void> {
  async function* checkedInput(): AsyncGenerator<Uint8Array> {
    let uncheckedBytes = 0;
    for await (const bytes of input) {
      uncheckedBytes += bytes.length;
      if (uncheckedBytes >= SPACE_CHECK_INTERVAL_BYTES) {
        uncheckedBytes = 0;
        if (await isSpaceUsedUp(path)) await makeSpace();
      }
      yield bytes;
    }
  }
  const tar = ["tar", "--extract", "--preserve-permissions", ...ATTRIBUTE_OPTIONS, `--directory=${path}`];
  const result = await runProgram(tar, { input: checkedInput(), signal });
  if (result.stderrLines.some(isDiskFull)) throw noSpaceError("the disk is full");
  // Sending the same archive again would not help, so the error must not look like an outage.
  if (result.exitCode !== 0)
    throw new DavitError("conflict", programError("cannot unpack the archive", result).message);
  await runProgramOrThrow("cannot sync the disk", ["sync", "--file-system", path], { signal });
}

function noSpaceBesidePreviousDataError(): DavitError {
  return noSpaceError(
    "the archive does not fit beside the volume's data, so nothing was changed",
    "free some space on the node; `davit volume prune` deletes old data. Or scale the volume's services to 0 and import from a file with --delete-previous (API: deletePrevious=1), which permanently deletes the current data",
  );
}

/** The result only informs the user, so files that cannot be listed are left out. */
async function countFiles(path: string, signal: AbortSignal): Promise<number> {
  let count = 0;
  await runProgram(["find", path, "!", "-type", "d", "-printf", "."], {
    signal,
    output: ({ length }) => void (count += length),
  });
  return count;
}
