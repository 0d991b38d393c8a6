// Writes encrypted backups of the coordinator's state to a node and reads the newest one back. The commands run on the
// node as root.

import { DavitError } from "#core/base/errors.ts";
import { STATE_BACKUP_LIMIT, STATE_BACKUPS_FOLDER } from "#core/model/cluster/state-backup.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { STATE_DIR } from "../base/paths.ts";
import { scriptArgv, withVariables, lastLine } from "../base/script.ts";
import readScript from "./read-state-backup.sh" with { type: "text" };
import writeScript from "./write-state-backup.sh" with { type: "text" };

const FOLDER = `${STATE_DIR}/${STATE_BACKUPS_FOLDER}`;
/** The free space that must remain after writing a backup. A full disk breaks everything else on the node. */
const MIN_FREE_KB = 200 * 1024;
const TIMEOUT_MS = 120_000;
/** The exit code of the read script if there is no backup. */
const NO_BACKUP_EXIT_CODE = 3;

const WRITE_SCRIPT = withVariables(writeScript, { FOLDER, MIN_FREE_KB, STATE_BACKUP_LIMIT });

/** Rejects with `unavailable` if the backup cannot be written. */
export async function writeStateBackup(shell: HostCommands, name: string, bytes: Uint8Array): Promise<void> {
  const argv = scriptArgv("davit-copy", WRITE_SCRIPT, name, String(bytes.length));
  const { exitCode, stderr } = await shell.exec(argv, { root: true, stdin: bytes, timeoutMs: TIMEOUT_MS });
  if (exitCode !== 0) throw new DavitError("unavailable", lastLine(stderr));
}

/** Returns the newest state backup. Rejects with `not_found` if there is none. */
export async function readStateBackup(shell: HostCommands): Promise<Uint8Array> {
  // The result's `stdout` is capped, so the output is collected through `onOutput`.
  const chunks: string[] = [];
  const { exitCode, stderr } = await shell.exec(scriptArgv("davit-read", readScript, FOLDER), {
    root: true,
    timeoutMs: TIMEOUT_MS,
    onOutput: (text) => chunks.push(text),
  });
  if (exitCode === 0) return Buffer.from(chunks.join(""), "base64");
  if (exitCode !== NO_BACKUP_EXIT_CODE)
    throw new DavitError("unavailable", `cannot read the state backup on ${shell.target}: ${lastLine(stderr)}`);
  throw new DavitError("not_found", `there is no backup of a coordinator's state on ${shell.target}`, {
    hint: "try another node, or use a file that `davit backup` wrote: `davit restore FILE`",
  });
}
