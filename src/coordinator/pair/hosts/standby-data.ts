// Prepares the data directory of a new standby, while its service is stopped. The directory gets the cluster's key and
// the standby's identity. The primary then sends the database. Existing data is moved to a folder beside the directory.

import { existsSync, mkdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { State } from "#core/model/world.ts";
import { MEMBER_FILE } from "#core/pair/pair-record.ts";
import type { StandbySetup } from "#core/pair/set-up.ts";
import { isEmptyCluster } from "#core/restore/overwrite-check.ts";
import { writePrivateFile } from "../../keys/secret-key.ts";

/** Reads and replaces the files of the data directory. */
type DataDirAccess = {
  readonly load: () => Promise<State | undefined>;
  readonly stagingDir: string;
  /** Moves the files of `stagingDir` into place. Returns the folder with the previous files, if there were any. */
  readonly replace: () => Promise<string | undefined>;
};

/**
 * Returns the folder to which the previous data was moved, unless that data was an empty cluster. Throws `conflict` if
 * the directory has another cluster's data.
 */
export async function prepareStandbyData(
  dataDir: string,
  { clusterId, secretKey, memberText }: StandbySetup,
  { load, stagingDir, replace }: DataDirAccess,
): Promise<string | undefined> {
  const files = { [MEMBER_FILE]: Buffer.from(memberText), "secret.key": Buffer.from(secretKey, "base64") };
  const read = (name: string): Buffer | undefined =>
    existsSync(join(dataDir, name)) ? readFileSync(join(dataDir, name)) : undefined;
  // Trim the text, because MEMBER_FILE is padded on a machine that began as the primary and wrote the file itself.
  const isThisMember = read(MEMBER_FILE)?.toString().trim() === memberText;
  if (isThisMember && read("secret.key")?.equals(files["secret.key"]) === true) return undefined;
  const state = await load();
  const isEmpty = state === undefined || isEmptyCluster(state);
  if (!isEmpty && clusterOf(state).id !== clusterId)
    throw new DavitError("conflict", `cannot add a standby: ${dataDir} has the data of another cluster`, {
      hint: "choose another node. Or stop that coordinator and move its data directory away",
    });
  rmSync(stagingDir, { recursive: true, force: true });
  mkdirSync(stagingDir, { recursive: true, mode: 0o700 });
  for (const [name, bytes] of Object.entries(files)) writePrivateFile(join(stagingDir, name), bytes);
  const previousDataDir = await replace();
  return isEmpty ? undefined : previousDataDir;
}
