// Writes encrypted backups of the coordinator's state to a node and reads the newest one back. The commands run on the
// node as root.

import { DavitError } from "../core/model/errors.ts";
import { STATE_BACKUP_LIMIT, STATE_BACKUPS_FOLDER } from "../core/model/state-backup.ts";
import type { HostCommands } from "../ports/host-shell.ts";
import { lastLine } from "./host-shell.ts";
import { STATE_DIR } from "./paths.ts";

const FOLDER = `${STATE_DIR}/${STATE_BACKUPS_FOLDER}`;
/** The free space that must remain after writing a backup. A full disk breaks everything else on the node. */
const MIN_FREE_KB = 200 * 1024;
const TIMEOUT_MS = 120_000;

/**
 * Writes standard input to the file "$1" and checks that it has "$2" bytes. Also deletes older backups and partial
 * files from interrupted runs.
 */
const WRITE_SCRIPT = `set -eu
umask 077
mkdir -p ${FOLDER}
cd ${FOLDER}
rm -f ./*.part
free=$(df -Pk . | awk 'NR == 2 { print $4 }')
if [ "$free" -lt $(($2 / 1024 + ${MIN_FREE_KB})) ]; then cat >/dev/null; echo "its disk is almost full" >&2; exit 1; fi
trap 'rm -f "$1.part"' EXIT
cat >"$1.part"
[ "$(wc -c <"$1.part")" -eq "$2" ] || { echo "the copy was cut short" >&2; exit 1; }
sync "$1.part"
mv -f "$1.part" "$1"
ls | grep '^state-.*\\.davit$' | sort -r | tail -n +${STATE_BACKUP_LIMIT + 1} | while read -r old; do rm -f "$old"; done`;

/** Rejects with `unavailable` if the backup cannot be written. */
export async function writeStateBackup(shell: HostCommands, name: string, bytes: Uint8Array): Promise<void> {
  const argv = ["sh", "-c", WRITE_SCRIPT, "davit-copy", name, String(bytes.length)];
  const { exitCode, stderr } = await shell.exec(argv, { root: true, stdin: bytes, timeoutMs: TIMEOUT_MS });
  if (exitCode !== 0) throw new DavitError("unavailable", lastLine(stderr));
}

const READ_SCRIPT = `set -eu
cd ${FOLDER} 2>/dev/null || exit 3
newest=$(ls | grep '^state-.*\\.davit$' | sort | tail -n 1)
[ -n "$newest" ] || exit 3
base64 "$newest"`;

/** Returns the newest state backup. Rejects with `not_found` if there is none. */
export async function readStateBackup(shell: HostCommands): Promise<Uint8Array> {
  // The result's `stdout` is capped, so the output is collected through `onOutput`.
  const chunks: string[] = [];
  const { exitCode, stderr } = await shell.exec(["sh", "-c", READ_SCRIPT], {
    root: true,
    timeoutMs: TIMEOUT_MS,
    onOutput: (text) => chunks.push(text),
  });
  if (exitCode === 0) return Buffer.from(chunks.join(""), "base64");
  if (exitCode !== 3)
    throw new DavitError("unavailable", `cannot read the state backup on ${shell.target}: ${lastLine(stderr)}`);
  throw new DavitError("not_found", `there is no backup of a coordinator's state on ${shell.target}`, {
    hint: "try another node, or use a file of davit backup: davit restore FILE",
  });
}
