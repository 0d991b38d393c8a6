// Turns the login that a user gives for the cluster's repository into the variables that restic gets. Pure.

import type { RepositoryLogin } from "#contract/cluster/backups.ts";
import { SSH_KEY_VARIABLE } from "../../model/volumes/volume-backup.ts";

/** The values are in Base64, and then passed through `seal`. */
export function loginVariables(
  { sshKey, accessKeyId, secretAccessKey, region }: RepositoryLogin,
  seal: (value: string) => string = (value) => value,
): Readonly<Record<string, string>> {
  const values = {
    [SSH_KEY_VARIABLE]: sshKey,
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
    AWS_DEFAULT_REGION: region,
  };
  return Object.fromEntries(
    Object.entries(values).flatMap(([variable, value]) =>
      value === undefined ? [] : [[variable, seal(new TextEncoder().encode(value).toBase64())]],
    ),
  );
}
