// Lists and checks the repository of the whole cluster, and moves the coordinator's files into it and out of it. Reading
// takes no lock, so that a rehearsal writes nothing to the repository.

import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import type { ListedSnapshot } from "#core/model/cluster/cluster-backup.ts";
import { CHECK_PARTS, STREAM_FILE } from "#core/protocol/cluster-backup-calls.ts";
import { parseBackupSummary, parseRepositoryListing } from "#core/protocol/restic-output.ts";
import { cacheDirOf, type Restic, resticError, type ResticHost } from "./restic.ts";

export async function listRepository(restic: Restic<ResticHost>): Promise<readonly ListedSnapshot[]> {
  const result = await restic.runWithRetryLimit(["snapshots", "--no-lock", "--json"]);
  if (result.exitCode !== 0) throw resticError(result);
  return parseRepositoryListing(result.stdout, Date.parse);
}

/** If the input fails, restic is killed before it sees an end, so it saves no snapshot of a part. */
export async function storeStream(
  restic: Restic,
  tags: readonly string[],
  input: AsyncIterable<Uint8Array>,
): Promise<ReturnType<typeof parseBackupSummary>> {
  const options = ["--json", "--host", restic.access.label, ...tags.map((tag) => `--tag=${tag}`)];
  const result = await restic.run(["backup", ...options, "--stdin", `--stdin-filename=${STREAM_FILE}`], { input });
  if (result.exitCode !== 0) throw resticError(result);
  return parseBackupSummary(result.stdout);
}

export async function loadStream(
  restic: Restic<ResticHost>,
  snapshot: string,
  output: (bytes: Uint8Array) => Promise<void>,
): Promise<null> {
  const result = await restic.run(["dump", "--no-lock", snapshot, `/${STREAM_FILE}`], { output, maxOutputChars: 0 });
  if (result.exitCode !== 0) throw resticError(result);
  return null;
}

/** A check that is killed leaves its temporary cache, which restic would remove only after 30 days. */
export async function checkRepository(restic: Restic, { part }: { readonly part?: number }): Promise<null> {
  const cache = cacheDirOf(restic.host);
  const selection = part === undefined ? "--read-data" : `--read-data-subset=${part}/${CHECK_PARTS}`;
  try {
    await restic.runOrThrow(["check", "--no-lock", selection]);
    return null;
  } finally {
    for (const name of await readdir(cache).catch(() => []))
      if (name.startsWith("restic-check-cache-")) await rm(join(cache, name), { recursive: true, force: true });
  }
}
