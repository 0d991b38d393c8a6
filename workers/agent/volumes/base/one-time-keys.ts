// Authorizes one-time SSH keys for direct connections between nodes, and for invited devices. The keys go into the
// authorized_keys file that holds the cluster's key, because that is the only file that every host's SSH server is
// known to read. The file is replaced atomically, so a crash or a full disk cannot lock the coordinator out.

import { readFile } from "node:fs/promises";
import { isOneTimeKeyLine, ONE_TIME_KEY_COMMENT } from "#core/protocol/one-time-keys.ts";
import { replaceFile } from "#disk/replace-file.ts";
import { readProgramOutput } from "./program.ts";

export const SSH_USER = "davit";
const SSH_USER_HOME = "/var/lib/davit-ssh";

/** The lines of the keys that are valid now. Each write also drops keys that a killed agent has left behind. */
const authorizedLines = new Set<readonly string[]>();
let lastWrite: Promise<unknown> = Promise.resolve();

/** Allows the keys to run `command` and nothing else. Returns a function that revokes them and never rejects. */
export async function authorizeKeys(publicKeys: readonly string[], command: string): Promise<() => Promise<void>> {
  const path = await findKeysFile();
  const lines = publicKeys.map(
    (key) => `restrict,command="${command}" ${key.trim().split(/\s+/).slice(0, 2).join(" ")} ${ONE_TIME_KEY_COMMENT}`,
  );
  const save = (): Promise<void> => {
    const write = lastWrite.then(() => writeKeys(path));
    lastWrite = write.catch(() => undefined);
    return write;
  };
  const revoke = async (): Promise<void> => {
    authorizedLines.delete(lines);
    // If the write fails, the key stays in the file. That is harmless: its command only opens named pipes or a
    // socket, which are deleted afterwards.
    await save().catch(() => undefined);
  };
  authorizedLines.add(lines);
  await save().catch((error: unknown) => {
    authorizedLines.delete(lines);
    throw error;
  });
  return revoke;
}

async function findKeysFile(): Promise<string> {
  const connection = `user=${SSH_USER},host=localhost,addr=127.0.0.1,laddr=127.0.0.1,lport=22`;
  const settings = await readProgramOutput("cannot read the settings of sshd", ["sshd", "-T", "-C", connection]).catch(
    () => "",
  );
  for (const path of keysFilesOf(settings)) {
    const text = await readFile(path, "utf8").catch(() => "");
    // The line of the cluster's key ends with the comment "davit".
    if (text.split("\n").some((line) => line.endsWith(` ${SSH_USER}`))) return path;
  }
  throw new Error("no file listed in sshd's 'AuthorizedKeysFile' setting contains the cluster's key");
}

/** Returns the paths of the SSH user's authorized_keys files, given the output of `sshd -T`. */
export function keysFilesOf(settings: string): readonly string[] {
  const [, files = ".ssh/authorized_keys"] = /^authorizedkeysfile (.*)$/im.exec(settings) ?? [];
  return files
    .split(" ")
    .map((file) => file.replaceAll("%u", SSH_USER).replaceAll("%h", SSH_USER_HOME).replaceAll("%%", "%"))
    .map((file) => (file.startsWith("/") ? file : `${SSH_USER_HOME}/${file}`));
}

async function writeKeys(path: string): Promise<void> {
  const permanentLines = (await readFile(path, "utf8"))
    .split("\n")
    .filter((line) => line !== "" && !isOneTimeKeyLine(line));
  await replaceFile(path, `${[...permanentLines, ...[...authorizedLines].flat()].join("\n")}\n`, { mode: 0o644 });
}
