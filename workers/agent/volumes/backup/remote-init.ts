// Creates a restic repository on another node. In restic 0.14, `init` connects twice, but each connection between nodes
// can be used only once. So the volume's node runs `init` locally (`createRepositoryFiles`), and the other node stores
// the two resulting files (`storeRepository`). Both files are encrypted, so the other node needs neither restic nor the
// password.

import { existsSync } from "node:fs";
import { mkdir, readdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import type { EmptyRepository } from "#core/protocol/backup-calls.ts";
import { writeDurably } from "../../os/disk.ts";
import type { BackupOperationDeps } from "./backup-host.ts";
import { type ResticSession, withRestic } from "./restic.ts";
import { initRepository } from "./snapshots.ts";

const FOLDERS = ["data", "index", "keys", "locks", "snapshots"];

export async function createRepositoryFiles(
  host: BackupOperationDeps,
  { access, signal }: ResticSession,
  formatVersion: number,
): Promise<EmptyRepository> {
  const url = join(host.runtimeDir, `backup-draft-${access.volumeId}`);
  const remove = (): Promise<void> => rm(url, { recursive: true, force: true });
  await remove();
  try {
    const session = { signal, access: { ...access, location: { kind: "direct", url } } } as const;
    await withRestic(host, session, (restic) => initRepository(restic, formatVersion));
    const [keyName = ""] = await readdir(join(url, "keys"));
    return {
      keyName,
      key: await readFile(join(url, "keys", keyName), "base64"),
      config: await readFile(join(url, "config"), "base64"),
    };
  } finally {
    await remove();
  }
}

/**
 * Returns false if `path` is a repository already. The config file is written last, because it marks the folder as a
 * repository.
 */
export async function storeRepository(path: string, { keyName, key, config }: EmptyRepository): Promise<boolean> {
  if (existsSync(join(path, "config"))) return false;
  for (const folder of FOLDERS) await mkdir(join(path, folder), { recursive: true, mode: 0o700 });
  const existingFiles = await Promise.all(["snapshots", "index"].map((folder) => readdir(join(path, folder))));
  if (existingFiles.flat().length > 0)
    throw new DavitError(
      "conflict",
      `${path} holds backups, but its file 'config' is missing: put it back, or name another path`,
    );
  // Delete the keys of an interrupted attempt. restic would try them first, and then fail to read the config.
  for (const name of await readdir(join(path, "keys"))) await rm(join(path, "keys", name));
  await writeDurably(join(path, "keys", keyName), Buffer.from(key, "base64"));
  await writeDurably(join(path, "config"), Buffer.from(config, "base64"));
  return true;
}
