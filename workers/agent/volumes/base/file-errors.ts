// Classifies the error messages of `find`, `cp`, `tar` and `rsync` as harmless or fatal. Their exit codes are the same
// whether a file was unreadable or a running service has deleted it. Pure.

const XATTRS_UNSUPPORTED = /xattr(at)?: Operation not supported$/;

/** Matches the end of a message about a file that was deleted, replaced or changed while it was read. */
const FILE_CHANGED = new RegExp(
  `(${[
    "No such file or directory",
    "Not a directory",
    "Is a directory",
    "Too many levels of symbolic links",
    "Cannot readlink: Invalid argument",
    "readlink.* failed: Invalid argument",
    // Reported if an extended attribute was removed. rsync also reports this if a file has shrunk.
    "No data available",
    "as it was replaced while being copied",
    "File removed before we read it",
    "file changed as we read it",
    "File shrank by \\d+ bytes?; padding with zeros",
    "^(file|directory) has vanished: .*",
    "failed verification -- update discarded.*",
  ].join("|")})( \\(\\d+\\))?$`,
);

/**
 * Whether an error message can be ignored. `isVolumeIdle` means that the volume's containers are stopped or paused. No
 * file should change then, so a message about a changed file is fatal.
 */
export function isHarmlessFileError(line: string, isVolumeIdle: boolean): boolean {
  return XATTRS_UNSUPPORTED.test(line) || (!isVolumeIdle && FILE_CHANGED.test(line));
}

/** Whether the line is the final summary that `rsync` prints if it has skipped some files. */
export function isRsyncSummary(line: string): boolean {
  return /^rsync (error|warning): some files.* \(code 2[34]\)/.test(line);
}

/** Whether a message says that the disk is full. tar reports that only as a short write. */
export function isDiskFull(line: string): boolean {
  return /No space left on device|Disk quota exceeded|Wrote only \d+ of \d+ bytes/.test(line);
}
