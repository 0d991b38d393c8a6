// Opens the repository that a user has chosen for the backups of the whole cluster, and creates it if it is missing.

import { accessError } from "#core/backups/cluster/login.ts";
import { isWrongPassword } from "#core/backups/volume-backups.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { Node } from "#core/model/records.ts";
import type { BackupTarget } from "../volumes/clients/repository-client.ts";
import { type ClusterBackupClient, listRepository } from "./client.ts";

/** Under a bucket's own host name, restic creates a repository whose keys it never finds again. */
const BUCKET_HINT = "if the address has the bucket's name in its host name, write s3:https://ENDPOINT/BUCKET instead";

/** All `nodes` can read a new repository. */
export async function prepareRepository(
  client: ClusterBackupClient,
  repository: string,
  target: BackupTarget,
  nodes: readonly Node[],
): Promise<void> {
  const isS3 = repository.startsWith("s3:");
  let isNew = false;
  try {
    if ((await listRepository(client, target)) !== undefined) return;
    await client.create(target, nodes);
    isNew = true;
    if (isS3) await listRepository(client, target);
  } catch (error) {
    if (!(error instanceof DavitError)) throw error;
    if (isS3 && error.cause !== undefined && isWrongPassword(reasonOf(error.cause)))
      throw isNew
        ? new DavitError("conflict", `restic has created ${repository}, but cannot open it`, { hint: BUCKET_HINT })
        : new DavitError(error.code, error.message, { hint: `${BUCKET_HINT}. Otherwise ${error.hint}` });
    if (error.code !== "unavailable" || error.hint !== undefined) throw error;
    throw accessError(repository, target.node.name, error.message.replace(`${target.node.name}: `, ""));
  }
}
