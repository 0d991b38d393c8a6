// Names and lists the files of the log archive, which holds one gzip file for each attempt of a removed container.
// The name of a file describes its log completely, so one rename adds a log, and no index can disagree with the files.

import type { AttemptLog } from "#core/protocol/log-calls.ts";
import type { EngineContainer } from "#ports/container-engine.ts";
import { listIfExists } from "../os/disk.ts";

/** The archive's directory, inside the agent's state directory. */
export const ARCHIVE_DIRECTORY = "logs";
const EXTENSION = ".log.gz";

export type ArchivedLog = AttemptLog & { readonly lastLineAtMs: number; readonly file: string };

/** Describes the log of a container's first attempt from its labels. */
export function logMetadataOf({ labels, startedAtMs = 0 }: EngineContainer): AttemptLog {
  const { "davit.stack": stack, "davit.run": run } = labels;
  return {
    service: labels["davit.service"] ?? "",
    serviceId: labels["davit.service.id"] ?? "",
    ...(stack !== undefined && { stack }),
    taskId: labels["davit.task"] ?? "",
    slot: Number(labels["davit.slot"] ?? 0),
    ...(run !== undefined && { run: Number(run) }),
    version: Number(labels["davit.version"] ?? 0),
    attempt: Number(labels["davit.attempt"] ?? 1),
    startedAtMs,
  };
}

/** Service and stack names have at most 63 characters, so the file name stays below the limit of 255 bytes. */
export function archiveFileName(log: AttemptLog, lastLineAtMs: number): string {
  const { service, stack = "", serviceId, taskId, slot, run = "", version, attempt, startedAtMs } = log;
  const fields = [service, stack, serviceId, taskId, slot, run, version, attempt, startedAtMs, lastLineAtMs];
  return `${fields.map((field) => encodeURIComponent(field)).join(",")}${EXTENSION}`;
}

/** Returns undefined for other files, such as one that is still being written. */
export function parseArchiveFileName(file: string): ArchivedLog | undefined {
  const match = /^([\w.-]+),([\w-]*),(\w+),(\w+),(\d+),(\d*),(\d+),(\d+),(\d+),(\d+)\.log\.gz$/.exec(file);
  if (match === null) return undefined;
  const [, service = "", stack = "", serviceId = "", taskId = "", slot, run, version, attempt, started, ended] = match;
  return {
    service,
    serviceId,
    ...(stack !== "" && { stack }),
    taskId,
    slot: Number(slot),
    ...(run !== "" && { run: Number(run) }),
    version: Number(version),
    attempt: Number(attempt),
    startedAtMs: Number(started),
    lastLineAtMs: Number(ended),
    file,
  };
}

export async function listArchive(directory: string): Promise<readonly ArchivedLog[]> {
  return (await listIfExists(directory)).flatMap((file) => parseArchiveFileName(file) ?? []);
}
