// Parses what restic 0.12 to 0.18 prints.  Pure.

import { indicatesRepositoryDamage, isRepositoryMissing } from "../backups/volume-backups.ts";
import type { ListedSnapshot } from "../model/cluster/cluster-backup.ts";
import type { BackupProgress, Snapshot } from "../model/volumes/volume-backup.ts";
import {
  BEFORE_SKIPPED_TAG,
  CONSISTENCY_PATTERN_PREFIX,
  INCOMPLETE_TAG,
  VOLUME_ID_PATTERN_PREFIX,
} from "./backup-calls.ts";
import { parseWrittenBy } from "./written-by-pattern.ts";

/** The length of the IDs that restic shows. */
const SHORT_ID_CHARS = 8;
/** The maximum number of files that an error message lists. */
const MAX_LISTED_FILES = 3;
/** restic gives the cause of a failure in its last few lines. */
const MAX_ERROR_LINES = 3;

type SnapshotJson = {
  readonly hostname?: string;
  readonly short_id: string;
  readonly time: string;
  readonly original?: string;
  readonly tags?: readonly string[];
  readonly excludes?: readonly string[];
  /** Since restic 0.17. */
  readonly summary?: { readonly total_bytes_processed?: number };
};

/** Parses the last JSON line. restic 0.12 prints a remark about its cache before that line. */
export function parseLastJsonLine(output: string): unknown {
  const line = output.split("\n").findLast((candidate) => /^([[{]|null$)/.test(candidate));
  if (line === undefined) throw new Error(`restic printed no result: ${output.slice(-200)}`);
  return JSON.parse(line);
}

/** Parses `restic snapshots --json`. Returns the oldest first. */
export function parseSnapshots(output: string, parseTime: (iso: string) => number): readonly Snapshot[] {
  return snapshotsOf((parseLastJsonLine(output) ?? []) as readonly SnapshotJson[], parseTime);
}

/** Like `parseSnapshots`, for a repository with several labels. */
export function parseRepositoryListing(output: string, parseTime: (iso: string) => number): readonly ListedSnapshot[] {
  return ((parseLastJsonLine(output) ?? []) as readonly SnapshotJson[])
    .flatMap((one) =>
      snapshotsOf([one], parseTime).map((snapshot) => ({
        ...snapshot,
        label: one.hostname ?? "",
        tags: one.tags ?? [],
      })),
    )
    .sort((a, b) => a.atMs - b.atMs);
}

/** Parses `restic forget --dry-run --json`. Returns the snapshots that the policy does not keep, oldest first. */
export function parseExpiredSnapshots(output: string, parseTime: (iso: string) => number): readonly Snapshot[] {
  const groups = (parseLastJsonLine(output) ?? []) as readonly { readonly remove: readonly SnapshotJson[] | null }[];
  return snapshotsOf(
    groups.flatMap(({ remove }) => remove ?? []),
    parseTime,
  );
}

function snapshotsOf(listed: readonly SnapshotJson[], parseTime: (iso: string) => number): readonly Snapshot[] {
  return listed
    .map(({ short_id: id, time, original, tags = [], excludes = [], summary }): Snapshot => ({
      id,
      atMs: parseTime(time),
      ...(summary?.total_bytes_processed === undefined ? {} : { bytes: summary.total_bytes_processed }),
      ...(tags.includes(INCOMPLETE_TAG) ? { isIncomplete: true } : consistencyOf(excludes)),
      ...(original === undefined ? {} : { originalId: original.slice(0, SHORT_ID_CHARS) }),
      ...(tags.includes(BEFORE_SKIPPED_TAG) ? { isBeforeSkipped: true } : {}),
      ...volumeIdOf(excludes),
      ...parseWrittenBy(excludes),
    }))
    .sort((a, b) => a.atMs - b.atMs);
}

function volumeIdOf(excludes: readonly string[]): Pick<Snapshot, "volumeId"> {
  const pattern = excludes.find((candidate) => candidate.startsWith(VOLUME_ID_PATTERN_PREFIX));
  return pattern === undefined ? {} : { volumeId: pattern.slice(VOLUME_ID_PATTERN_PREFIX.length) };
}

function consistencyOf(excludes: readonly string[]): Pick<Snapshot, "consistency" | "momentMs" | "liveDatabase"> {
  const pattern = excludes.find((candidate) => candidate.startsWith(CONSISTENCY_PATTERN_PREFIX)) ?? "";
  const [consistency, detail = ""] = pattern.slice(CONSISTENCY_PATTERN_PREFIX.length).split("/");
  if (consistency === "moment" && /^\d+$/.test(detail)) return { consistency, momentMs: Number(detail) };
  if (consistency === "live" && /^[\w ]{1,40}$/.test(detail)) return { consistency, liveDatabase: detail };
  return consistency === "live" || consistency === "before" ? { consistency } : {};
}

type Summary = { readonly snapshot_id: string; readonly total_bytes_processed: number; readonly data_added: number };

/** Parses the summary of `restic backup --json`. */
export function parseBackupSummary(output: string): {
  readonly snapshot: string;
  readonly bytes: number;
  readonly addedBytes: number;
} {
  const lines = output.split("\n").filter((line) => line.includes('"message_type":"summary"'));
  const summary = parseLastJsonLine(lines.join("\n")) as Summary;
  return {
    snapshot: summary.snapshot_id.slice(0, SHORT_ID_CHARS),
    bytes: summary.total_bytes_processed,
    addedBytes: summary.data_added,
  };
}

/** Returns the last progress in a piece of the output of `restic backup --json`. restic leaves out counts of zero. */
export function parseBackupProgress(output: string): BackupProgress | undefined {
  const line = output.split("\n").findLast((one) => one.startsWith('{"message_type":"status"') && one.endsWith("}"));
  if (line === undefined) return undefined;
  const countOf = (name: string): number => Number(new RegExp(`[{,]"${name}":(\\d+)`).exec(line)?.[1] ?? 0);
  const doneBytes = countOf("bytes_done");
  return { doneBytes, totalBytes: Math.max(doneBytes, countOf("total_bytes")) };
}

/** Returns the cause of a failure as one line. Since 0.17, restic wraps the message in JSON if --json is given. */
export function describeResticFailure(errorOutput: string): string {
  const lines = errorOutput
    .split("\n")
    .flatMap((line) => (line.startsWith("{") ? messageOf(line) : line).split("\n"))
    .map((line) => line.trim())
    .filter((line) => line !== "" && !STACK_LINE_PATTERN.test(line) && !line.includes("Warning: Permanently added"));
  const lockErrorLine = lines.find((line) => line.includes("already locked"));
  const lastLines = lines.slice(-MAX_ERROR_LINES);
  // After damaged data, restic reports further errors for each file that it could not write.
  const damage = lastLines.some(indicatesRepositoryDamage) ? [] : (lines.findLast(indicatesRepositoryDamage) ?? []);
  const advice = lines.some(isRepositoryMissing)
    ? "there is no repository at this place"
    : (ADVICE.find(([pattern]) => lines.some((line) => pattern.test(line)))?.[1] ?? []);
  const cause = takesNoWrites(errorOutput) ? NO_WRITES_ADVICE : advice;
  return lockErrorLine ?? [cause, damage, lastLines].flat().join("; ");
}

/** A lock is a small file, and restic writes it first. restic begins with the same words if another lock is in the way. */
export function takesNoWrites(errorOutput: string): boolean {
  return errorOutput.includes("unable to create lock") && !errorOutput.includes("already locked");
}

const NO_WRITES_ADVICE =
  "the repository takes no writes, so its disk may be full or its quota reached: give it more space, which even the removal of old backups needs";

const ADVICE: readonly (readonly [RegExp, string])[] = [
  // Version 3 of SFTP has no code for a full disk, so OpenSSH reports a general failure.
  [/Write: .*SSH_FX_FAILURE/, "the repository's disk may be full"],
  [
    /unsupported repository version/,
    "this host's restic is too old for the repository: install restic 0.14 or newer as /usr/local/bin/restic",
  ],
  [
    /LRemove .*security\.selinux/,
    "restic 0.17 cannot restore this backup under SELinux: install restic 0.18 or newer as /usr/local/bin/restic",
  ],
];

/** Matches the lines of a Go stack trace, which older versions print after some errors. */
const STACK_LINE_PATTERN = /^(\S+\.(go|s):\d+|(github\.com|golang\.org|main|runtime)[./]\S+)$/;

function messageOf(line: string): string {
  try {
    const { message, error } = JSON.parse(line) as { message?: string; error?: { message?: string } | null };
    return message ?? error?.message ?? "";
  } catch {
    return line;
  }
}

/**
 * Returns true if a version such as "0.14.0" is `0.<minor>` or later. Returns false if the text contains no version.
 */
export function isResticAtLeast(version: string, minor: number): boolean {
  const [, foundMajor = "0", foundMinor = "0"] = /(\d+)\.(\d+)/.exec(version) ?? [];
  return Number(foundMajor) > 0 || Number(foundMinor) >= minor;
}

/** Formats a list like "a, b, c and 5 more". */
export function formatTruncatedList(items: readonly string[], total = items.length): string {
  const listed = items.slice(0, MAX_LISTED_FILES).join(", ");
  return total > MAX_LISTED_FILES ? `${listed} and ${total - MAX_LISTED_FILES} more` : listed;
}
