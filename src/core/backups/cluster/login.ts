// Turns the login that a user gives for the cluster's repository into the variables that restic gets, and explains
// why a repository does not open. Pure.

import type { RepositoryLogin } from "#contract/cluster/backups.ts";
import { DavitError } from "../../base/errors.ts";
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

const CAUSES: readonly (readonly [RegExp, string, string])[] = [
  [
    /Permission denied \(publickey/,
    "the server refuses the login",
    "check the user's name, and give a key that opens this account with --key-file",
  ],
  [
    /create repository at .*permission denied/,
    "the login may not create this folder",
    "check the path, or make the folder for this user. A path without a leading slash begins in the user's home",
  ],
  [
    /unsupported repository version/,
    "its restic is too old for this repository",
    "install restic 0.14 or newer there as /usr/local/bin/restic, then run the same command again",
  ],
];

/** `failure` is restic's message. */
export function accessError(repository: string, host: string, failure: string): DavitError {
  const [, cause = failure, hint = "check the address and the login, then run the same command again"] =
    CAUSES.find(([pattern]) => pattern.test(failure)) ?? [];
  return new DavitError("unavailable", `cannot open ${repository} from ${host}: ${cause}`, { hint });
}
