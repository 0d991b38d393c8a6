// Creates a repository on another node. `restic init` 0.14 connects twice, but a connection between nodes works only
// once. So the volume's node makes the two files of an empty repository, and the other node stores them. They are
// encrypted: that node needs neither restic nor the password.

import { existsSync } from "node:fs";
import { mkdir, open, readdir, readFile, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { DavitError } from "../../../../src/core/model/errors.ts";
import type { EmptyRepository } from "../../../../src/core/protocol/backup-calls.ts";
import type { BackupHost } from "./backup-host.ts";
import { type ResticSession, withRestic } from "./restic.ts";
import { initRepository } from "./snapshots.ts";

const FOLDERS = ["data", "index", "keys", "locks", "snapshots"];

export async function draftRepository(
  host: BackupHost,
  { access, signal }: ResticSession,
  format: number,
): Promise<EmptyRepository> {
  const url = join(host.runtimeDir, `backup-draft-${access.volumeId}`);
  const remove = (): Promise<void> => rm(url, { recursive: true, force: true });
  await remove();
  try {
    const session = { signal, access: { ...access, location: { kind: "direct", url } } } as const;
    await withRestic(host, session, (restic) => initRepository(restic, format));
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

/** Changes nothing if `path` has a repository. A folder is one only once it has its config, so that comes last. */
export async function storeRepository(path: string, { keyName, key, config }: EmptyRepository): Promise<void> {
  if (existsSync(join(path, "config"))) return;
  for (const folder of FOLDERS) await mkdir(join(path, folder), { recursive: true, mode: 0o700 });
  const stored = await Promise.all(["snapshots", "index"].map((folder) => readdir(join(path, folder))));
  if (stored.flat().length > 0)
    throw new DavitError(
      "conflict",
      `${path} holds backups, but its file config is missing: put it back, or name another path`,
    );
  // restic would try the key of an interrupted attempt first, and then fail to read the config.
  for (const name of await readdir(join(path, "keys"))) await rm(join(path, "keys", name));
  await writeDurably(join(path, "keys", keyName), key);
  await writeDurably(join(path, "config"), config);
}

async function writeDurably(path: string, base64: string): Promise<void> {
  await using file = await open(`${path}.new`, "w", 0o600);
  await file.writeFile(base64, "base64");
  await file.sync();
  await rename(`${path}.new`, path);
  await using folder = await open(dirname(path));
  await folder.sync();
}
