// Reads the login for the repository of the whole cluster: a key file for an SFTP server, or the usual variables for S3.

import { readFileSync, statSync } from "node:fs";
import { homedir } from "node:os";
import { resolve } from "node:path";
import type { RepositoryLogin } from "#contract/cluster/backups.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { parseRepository } from "#core/model/volumes/backup-repository.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { stringFlag } from "../../base/flags.ts";

export const KEY_FILE_FLAG = stringFlag("FILE", "private SSH key, without a passphrase, for an SFTP repository");

/** The largest RSA keys have 13 kB. */
const MAX_KEY_BYTES = 65_536;

/** Returns undefined if the user has given no login. Without `repository`, only a key file counts. */
export async function readRepositoryLogin(
  context: CliContext,
  repository: string | undefined,
  keyFile: string | undefined,
): Promise<RepositoryLogin | undefined> {
  const { kind } = parseRepository(repository ?? "") ?? {};
  if (keyFile !== undefined && kind !== undefined && kind !== "sftp")
    throw new DavitError("invalid_input", `${repository} is no SFTP server, so it takes no key`, {
      hint: "leave out --key-file",
    });
  if (keyFile !== undefined) return { sshKey: await readKey(context, keyFile) };
  const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey, ...env } = context.env;
  if (kind !== "s3" || !accessKeyId || !secretAccessKey) return undefined;
  if (env["AWS_SESSION_TOKEN"])
    throw new DavitError(
      "invalid_input",
      "the keys for S3 belong to a session, so the backups would stop when that ends",
      {
        hint: "use lasting keys, and unset AWS_SESSION_TOKEN",
      },
    );
  const variable = ["AWS_DEFAULT_REGION", "AWS_REGION"].find((name) => env[name]);
  const region = variable && env[variable];
  // A store refuses a wrong region with a bare status 400, and the shell's may be meant for another provider.
  if (region)
    printInfo(
      context,
      `using the region ${region} from ${variable}. If the store refuses the requests, unset that variable`,
    );
  return { accessKeyId: accessKeyId.trim(), secretAccessKey: secretAccessKey.trim(), ...(region && { region }) };
}

async function readKey({ cwd, env }: CliContext, file: string): Promise<string> {
  const path = resolve(cwd, file.replace(/^~(?=\/)/, env["HOME"] ?? homedir()));
  let text: string;
  try {
    if (statSync(path).size > MAX_KEY_BYTES) throw new Error("it is too large for a key");
    text = new TextDecoder().decode(readFileSync(path)).replaceAll("\r\n", "\n").trim();
  } catch (cause) {
    throw new DavitError("invalid_input", `cannot read ${file}: ${reasonOf(cause)}`, { cause });
  }
  if (!/^-----BEGIN [A-Z ]*PRIVATE KEY-----/.test(text))
    throw new DavitError("invalid_input", `${file} is not a private SSH key, or is not saved as UTF-8`, {
      hint: "name the file that ssh-keygen wrote, without .pub",
    });
  const parsed = (await import("ssh2")).utils.parseKey(text);
  if (text.startsWith("-----BEGIN ENCRYPTED") || (parsed instanceof Error && /passphrase/i.test(parsed.message)))
    throw new DavitError("invalid_input", `${file} has a passphrase, which nobody could enter at night`, {
      hint: "make a key for the backups alone: `ssh-keygen -t ed25519 -N '' -f backup_key`",
    });
  return text;
}
