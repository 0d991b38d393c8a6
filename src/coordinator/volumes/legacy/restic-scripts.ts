// Builds the commands that back up volumes on a host, using restic and the Docker CLI. Passwords and keys
// are sent on standard input, so that they never appear in a process list. After that, standard input and output can
// carry the connection to a repository on another host. Each script can be killed at any point and run again. The shell
// functions `place` (prints a volume's directory) and `open` (also creates a missing volume) come from
// volume-scripts.ts.

import { SSH_KEY_VARIABLE } from "#core/model/volumes/volume-backup.ts";
import { INCOMPLETE_TAG } from "#core/protocol/backup-calls.ts";
import { RUNTIME_DIR, STATE_DIR } from "#ssh/base/paths.ts";
import { quoteArgv } from "#ssh/base/quote.ts";
import { volumeScript } from "./volume-scripts.ts";

/** The settings with which restic on a host accesses a repository. */
export type ResticTarget = {
  /** The volume's ID. It is part of the paths of the working files on the host. */
  readonly volumeId: string;
  /** The value for restic's --repo option. */
  readonly repository: string;
  /** The command that opens an SFTP connection to the repository's host. Empty if none is needed. */
  readonly sftpCommand: string;
  /** The host name that restic records in its locks. It is unique, even if hosts share a real host name. */
  readonly lockHostname: string;
  /**
   * The value for restic's `--host` option, which restic records in snapshots. It stays the same when the volume moves,
   * so that the next backup is still incremental.
   */
  readonly snapshotHostname: string;
  /** The path of the file on the host to which the script writes its result. */
  readonly resultPath: string;
};

/** Returns the volume's working directory on the host, which is kept between runs. */
function workDirOf(volumeId: string): string {
  return `${STATE_DIR}/backups/${volumeId}`;
}

/**
 * Returns the path of a script's result file. The path includes the call number, because the next script may start
 * before the previous result has been read.
 */
export function resultFile(volumeId: string, callNumber: number): string {
  return `${workDirOf(volumeId)}/result-${callNumber}`;
}

/**
 * Returns a command that tunnels SFTP through the script's own standard input and output. A second connection waits
 * until the first has ended, so that the first cannot consume its data.
 */
export function stdioSftpCommand(volumeId: string): string {
  return `flock ${workDirOf(volumeId)}/connection sh -c 'cat <&3 & reader=$!; cat >&4; kill $reader'`;
}

export type SftpServer = {
  readonly host: string;
  readonly user?: string | undefined;
  readonly port?: number | undefined;
};

/**
 * Returns a command that connects to an SFTP server. The server's host key is trusted on first use and must match from
 * then on.
 */
export function sshSftpCommand(volumeId: string, { host, user = "root", port = 22 }: SftpServer): string {
  const options = ["IdentitiesOnly=yes", "BatchMode=yes", "StrictHostKeyChecking=accept-new", "ServerAliveInterval=30"];
  const knownHostsOption = `UserKnownHostsFile=${STATE_DIR}/backups/known_hosts`;
  const flags = [...options, knownHostsOption].map((option) => `-o ${option}`).join(" ");
  return `ssh -F none -i ${keyFile(volumeId)} ${flags} -p ${port} -l ${user} ${host} -s sftp`;
}

/** Returns the path of the SSH key file. The file is on tmpfs and exists only while restic runs. */
function keyFile(volumeId: string): string {
  return `${RUNTIME_DIR}/backup-${volumeId}.key`;
}

/**
 * The preamble of every restic script. The file `running` exists while a script runs. If it exists at the start, the
 * previous script was killed and may have left a lock in the repository. `restic unlock` removes such a lock at once if
 * it was taken on this host, and after half an hour if it was taken on another node. The shell function `run` runs
 * restic on the repository and saves its error output in the file `said`. The shell function `tell` prints the last
 * lines of that file and exits with a failure.
 */
const RESTIC_PREAMBLE = `while IFS= read -r line && [ -n "$line" ]; do export "\${line%%=*}=$(printf %s "\${line#*=}" | base64 -d)"; done
exec 3<&0 4>&1 </dev/null >&2
work=$1 key=$2 repository=$3 connect=$4 lock_name=$5 label=$6 result=$7
shift 7
mkdir -p -m 700 "$work"
exec 5>"$work/lock"
flock -w 60 5 || { echo "an earlier run is still in progress" >&2; exit 1; }
rm -f "$result"
if [ -n "\${${SSH_KEY_VARIABLE}-}" ]; then
  (umask 077; printf '%s\\n' "$${SSH_KEY_VARIABLE}" >"$key")
  unset ${SSH_KEY_VARIABLE}
fi
trap 'rm -f "$key" "$work/running"' EXIT
export RESTIC_PROGRESS_FPS=0.1
restic_here() {
  unshare --uts sh -c 'hostname "$0" 2>/dev/null; exec restic "$@"' "$lock_name" \\
    --cache-dir ${STATE_DIR}/restic --cleanup-cache --repo "$repository" -o "sftp.command=$connect" "$@"
}
# only a run that was killed leaves this, and its lock: restic removes locks whose program ran on this host and has ended
[ ! -e "$work/running" ] || restic_here unlock >/dev/null 2>&1 || true
touch "$work/running"
run() {
  local code=0
  restic_here "$@" 2>"$work/said" || code=$?
  # of a run that was killed on another node: restic removes it once nobody has renewed it for half an hour
  if [ $code != 0 ] && grep -q 'already locked' "$work/said"; then
    restic_here unlock >/dev/null 2>&1 || true
    code=0
    restic_here "$@" 2>"$work/said" || code=$?
  fi
  return $code
}
tell() {
  sed -n 's/^{.*"message":"\\([^"]*\\)".*/\\1/p; /^{/!p' "$work/said" | grep -v '^ *$' | tail -n 3 >&2
  exit 1
}`;

function resticScript(target: ResticTarget, text: string, ...args: readonly string[]): readonly string[] {
  const { volumeId, repository, sftpCommand, lockHostname, snapshotHostname, resultPath } = target;
  const commonArgs = [
    workDirOf(volumeId),
    keyFile(volumeId),
    repository,
    sftpCommand,
    lockHostname,
    snapshotHostname,
    resultPath,
  ];
  return volumeScript(`${RESTIC_PREAMBLE}\n${text}`, ...commonArgs, ...args);
}

/** Commands that run before and after the backup, in a container that mounts the volume. */
export type BackupHooks = {
  /**
   * The full name of the service whose container runs the commands. If absent, any container with the volume is used.
   */
  readonly service?: string | undefined;
  readonly before?: readonly string[] | undefined;
  readonly after?: readonly string[] | undefined;
};

export type BackupOptions = BackupHooks & { readonly volume: string };

/** Creates the repository with this format version, unless it exists. */
export function initArgv(target: ResticTarget, format: number): readonly string[] {
  return resticScript(
    target,
    `# versions before 0.14 know the first format only, and no option for it
version=$(restic init --help | grep -q -e --repository-version && echo "--repository-version=$1" || true)
restic_here init $version >/dev/null 2>"$work/said" || grep -qE 'already (exists|initialized)' "$work/said" || tell
: >"$result"`,
    String(format),
  );
}

/**
 * Runs the `before` command and schedules the `after` command. A systemd unit runs `after` as soon as this script ends,
 * even if it is killed, so that a database is never left in backup mode.
 */
const BACKUP_HOOKS_SCRIPT = `unit=davit-backup-\${work##*/}
systemctl stop "$unit" 2>/dev/null || true
container=$(docker ps -q --filter "volume=$volume" \${service:+--filter "label=davit.service=$service"} | tail -n 1)
if [ -n "$container" ] && [ -n "$after" ]; then
  rm -f "$work/after.code"
  printf 'docker exec %s %s >%s 2>&1\\necho $? >%s\\n' "$container" "$after" "$work/after.said" "$work/after.code" >"$work/after"
  systemd-run --quiet --collect --unit "$unit" -p TimeoutStopSec=1h -p "ExecStopPost=/bin/sh $work/after" tail --pid=$$ -f /dev/null
fi
if [ -n "$container" ] && [ -n "$before" ]; then
  eval "docker exec $container $before" >"$work/said" 2>&1 || { echo "the command before the backup failed: $(tail -n 2 "$work/said")" >&2; exit 1; }
fi`;

/**
 * Backs up a volume. The result file has one line with restic's exit code and the start time in seconds, one line with
 * restic's summary, and then its errors.
 */
export function backupArgv(target: ResticTarget, options: BackupOptions): readonly string[] {
  const { volume, service = "", before = [], after = [] } = options;
  return resticScript(
    target,
    `volume=$1 service=$2 before=$3 after=$4
path=$(place "$volume")
cd "\${path%/*}"
${BACKUP_HOOKS_SCRIPT}
code=0 started=$(date +%s.%N)
run backup --json --host "$label" "\${path##*/}" >"$work/out" || code=$?
# 3: there is a snapshot, but it lacks files
[ $code = 0 ] || [ $code = 3 ] || tell
if [ -n "$container" ] && [ -n "$after" ]; then
  systemctl stop "$unit" 2>/dev/null || true
  [ "$(cat "$work/after.code" 2>/dev/null)" = 0 ] || { echo "the command after the backup failed: $(tail -n 2 "$work/after.said")" >&2; exit 1; }
fi
{ echo "$code $started"; grep '"message_type":"summary"' "$work/out" | tail -n 1; cat "$work/said"; } >"$result.new"
mv "$result.new" "$result"`,
    volume,
    service,
    quoteArgv(before),
    quoteArgv(after),
  );
}

/**
 * Reads paths from standard input. The paths come from restic's errors. Prints one line for each path: its creation
 * time and `ctime`, or an error.
 */
export function fileTimesArgv(volume: string): readonly string[] {
  return volumeScript(`path=$(place "$1"); cd "\${path%/*}"; xargs -0 stat -c '%.9W %.9Z' -- 2>&1 || true`, volume);
}

export function markIncompleteArgv(target: ResticTarget, snapshot: string): readonly string[] {
  return resticScript(target, `run tag --add ${INCOMPLETE_TAG} "$1" >/dev/null || tell\n: >"$result"`, snapshot);
}

/**
 * Removes old snapshots. `keep` holds the options for `restic forget`. Incomplete snapshots are grouped separately, so
 * that they never displace a complete one.
 */
export function forgetBackupsArgv(target: ResticTarget, keep: readonly string[]): readonly string[] {
  return resticScript(
    target,
    `# freeing space takes long: once a week is enough
prune=--prune
[ -z "$(find "$work/pruned" -mtime -7 2>/dev/null)" ] || prune=
run forget --host "$label" --group-by host,tags $prune "$@" >/dev/null || tell
[ -z "$prune" ] || touch "$work/pruned"
: >"$result"`,
    ...keep,
  );
}

/** Lists the backups of a volume as JSON. */
export function snapshotsArgv(target: ResticTarget): readonly string[] {
  return resticScript(
    target,
    `run snapshots --json --host "$label" >"$result.new" || tell\nmv "$result.new" "$result"`,
  );
}

/** Runs an SFTP server on standard input and output, for a repository on this host. */
export function sftpServerArgv(): readonly string[] {
  const folders = ["/usr/lib/openssh", "/usr/libexec/openssh", "/usr/lib/ssh", "/usr/libexec"];
  const text = `for folder in ${folders.join(" ")}; do if [ -x "$folder/sftp-server" ]; then exec "$folder/sftp-server" -u 077; fi; done
echo "the program sftp-server is missing: install openssh-sftp-server" >&2
exit 1`;
  return volumeScript(text);
}
