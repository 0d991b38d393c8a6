// Creates a restic repository, and lists, marks and removes its snapshots. `access.label` is the host name that restic
// records in a volume's snapshots. Before 0.17, restic does not store the size of a snapshot, and measuring one takes a
// second or more, so the node remembers the sizes.

import { readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Snapshot } from "#core/model/volumes/volume-backup.ts";
import { INCOMPLETE_TAG, type Retention } from "#core/protocol/backup-calls.ts";
import { parseExpiredSnapshots, parseLastJsonLine, parseSnapshots } from "#core/protocol/restic-output.ts";
import { ignoreMissingFile } from "../base/walk.ts";
import { type Restic, resticError } from "./restic.ts";

const MAX_CACHED_SIZES = 2_000;
/** `restic forget --prune` is slow, so it runs only once a week. */
const PRUNE_INTERVAL_MS = 7 * 86_400_000;

export async function initRepository(restic: Restic, formatVersion: number): Promise<void> {
  // restic before 0.14 supports only repository version 1, and lacks this option.
  const result = await restic.runWithRetryLimit([
    "init",
    ...((await restic.isMinorVersionAtLeast(14)) ? [`--repository-version=${formatVersion}`] : []),
  ]);
  if (result.exitCode !== 0 && !/already (exists|initialized)/.test(result.stderrTail)) throw resticError(result);
}

/** `password` is in Base64. */
export async function addPassword(restic: Restic, password: string): Promise<void> {
  const path = join(restic.secretsDir, "new-password");
  await writeFile(path, Buffer.from(password, "base64"), { mode: 0o600 });
  await restic.runOrThrow(["key", "add", "--new-password-file", path]);
}

export async function listSnapshots(restic: Restic): Promise<readonly Snapshot[]> {
  const result = await restic.runWithRetryLimit(["snapshots", "--no-lock", "--json", "--host", restic.access.label]);
  if (result.exitCode !== 0) throw resticError(result);
  const sizes = await readSizes(restic);
  return parseSnapshots(result.stdout, Date.parse).map((snapshot) => {
    const bytes = snapshot.bytes ?? sizes.get(snapshot.id);
    return bytes === undefined ? snapshot : { ...snapshot, bytes };
  });
}

export async function measureSnapshot(restic: Restic, snapshot: string): Promise<number> {
  const stdout = await restic.runOrThrow(["stats", "--no-lock", "--json", snapshot]);
  const { total_size: bytes } = parseLastJsonLine(stdout) as { readonly total_size: number };
  await cacheSnapshotSize(restic, snapshot, bytes);
  return bytes;
}

/** Never rejects, because the size can be measured again. */
export async function cacheSnapshotSize(restic: Restic, snapshot: string, bytes: number): Promise<void> {
  const entries = [...(await readSizes(restic)), [snapshot, bytes]].slice(-MAX_CACHED_SIZES);
  await writeFile(join(restic.workDir, "sizes.json"), JSON.stringify(entries)).catch(() => undefined);
}

async function readSizes({ workDir }: Restic): Promise<ReadonlyMap<string, number>> {
  try {
    return new Map(JSON.parse(await readFile(join(workDir, "sizes.json"), "utf8")) as [string, number][]);
  } catch {
    return new Map();
  }
}

export async function markIncomplete(restic: Restic, snapshot: string): Promise<void> {
  await restic.runOrThrow(["tag", "--add", INCOMPLETE_TAG, snapshot]);
}

export async function listExpiredSnapshots(restic: Restic, retention: Retention): Promise<readonly Snapshot[]> {
  const stdout = await restic.runOrThrow(["forget", "--dry-run", "--json", ...policyArgs(restic, retention)]);
  return parseExpiredSnapshots(stdout, Date.parse);
}

/**
 * Incomplete snapshots have a tag, and so do those without their `before` command. The policy is applied separately for
 * each tag, so neither kind takes the place of a complete snapshot.
 */
function policyArgs({ access }: Restic, retention: Retention): readonly string[] {
  const flags = Object.entries(retention).map(([name, count]) => `--keep-${name}=${count}`);
  return ["--host", access.label, "--group-by", "host,tags", ...flags];
}

/** Removes snapshots. `selection` holds their IDs, or a policy. */
export async function forget(restic: Restic, selection: readonly string[]): Promise<void> {
  const marker = join(restic.workDir, "pruned");
  const prunedMs = (await ignoreMissingFile(stat(marker)))?.mtimeMs ?? -Infinity;
  const isPruneDue = Math.abs(restic.host.clock.nowMs() - prunedMs) >= PRUNE_INTERVAL_MS;
  await restic.runOrThrow(["forget", ...selection, ...(isPruneDue ? ["--prune"] : [])]);
  if (isPruneDue) await writeFile(marker, "\n");
}
