// Fetches the newest index of a cluster's backups on a host that is not a node yet, for `davit init --from`. The request
// comes as JSON on standard input, because it has the login. The index stays encrypted with the recovery key.

import { mkdtemp, open, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { newestIndex } from "#core/backups/cluster/repository.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { RepositoryAccess } from "#core/protocol/backup-calls.ts";
import { runCaptured } from "./backup-host.ts";
import { listRepository, loadStream } from "./cluster-repository.ts";
import { withRestic } from "./restic.ts";

type IndexRequest = { readonly access: RepositoryAccess; readonly file: string };

/** Returns the exit code. */
export async function runIndexHelper(): Promise<number> {
  try {
    await fetchIndex(JSON.parse(await Bun.stdin.text()) as IndexRequest);
    return 0;
  } catch (error) {
    process.stderr.write(`${reasonOf(error)}\n`);
    return 1;
  }
}

async function fetchIndex({ access, file }: IndexRequest): Promise<void> {
  const folder = await mkdtemp(join(dirname(file), "davit-index-"));
  try {
    const host = { stateDir: folder, runtimeDir: folder, run: runCaptured };
    await withRestic(host, { access, signal: new AbortController().signal }, async (restic) => {
      const index = newestIndex(await listRepository(restic));
      if (index === undefined) throw new Error("no backup has been completed there");
      await using target = await open(file, "w", 0o600);
      await loadStream(restic, index.id, (bytes) => target.appendFile(bytes));
    });
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
