// What backs up and restores the data of volumes on hosts: restic, and the engine's own command line. Passwords and keys come on the standard input,
// so that no list of processes shows them. What follows there, and the output, is the connection to a repository on another host. Each script may
// be killed at any point and run again. Argument lists; runs nothing.

import { SSH_KEY_VARIABLE } from "../core/model/volume-backup.ts";
import { RUNTIME_DIR, STATE_DIR } from "./paths.ts";
import { quoteArgv } from "./quote.ts";
import { CHECKED, volumeScript } from "./volume-scripts.ts";

/** How restic reaches a repository from a host. */
export type ResticPlace = {
  /** The volume's id: what a run leaves on the host has its name. */
  readonly volumeId: string;
  /** As restic's --repo takes it. */
  readonly repository: string;
  /** A program that speaks SFTP with the repository's host; empty where none is needed. */
  readonly connect: string;
  /** By this name restic's locks are known. No other host has it, whatever hosts call themselves. */
  readonly lockName: string;
  /** The host's name in snapshots. It stays when the volume moves, so that the next backup sends only what changed. */
  readonly label: string;
  /** A file of the host for what the script finds out. */
  readonly result: string;
};

/** A directory of the host that is kept between runs. */
function workOf(volumeId: string): string {
  return `${STATE_DIR}/backups/${volumeId}`;
}

/** Where a script leaves what it finds out. Another one may run as soon as it has ended, and has another number. */
export function resultFile(volumeId: string, call: number): string {
  return `${workOf(volumeId)}/result-${call}`;
}

/** Speaks SFTP over the script's own input and output. A second connection waits until the first has ended, so that it loses nothing of its own. */
export function connectThroughScript(volumeId: string): string {
  return `flock ${workOf(volumeId)}/connection sh -c 'cat <&3 & reader=$!; cat >&4; kill $reader'`;
}

export type SftpServer = {
  readonly host: string;
  readonly user?: string | undefined;
  readonly port?: number | undefined;
};

/** Speaks SFTP with a server. Its host key is accepted at the first connection, and no other afterwards. */
export function connectToServer(volumeId: string, { host, user = "root", port = 22 }: SftpServer): string {
  const options = ["IdentitiesOnly=yes", "BatchMode=yes", "StrictHostKeyChecking=accept-new", "ServerAliveInterval=30"];
  const known = `UserKnownHostsFile=${STATE_DIR}/backups/known_hosts`;
  const flags = [...options, known].map((option) => `-o ${option}`).join(" ");
  return `ssh -F none -i ${keyFile(volumeId)} ${flags} -p ${port} -l ${user} ${host} -s sftp`;
}

/** In memory, and only while restic runs. */
function keyFile(volumeId: string): string {
  return `${RUNTIME_DIR}/backup-${volumeId}.key`;
}

/** `run`: restic on the repository. `tell`: ends the script with what restic said last. */
const RESTIC = `while IFS= read -r line && [ -n "$line" ]; do export "\${line%%=*}=$(printf %s "\${line#*=}" | base64 -d)"; done
exec 3<&0 4>&1 </dev/null >&2
work=$1 key=$2 repository=$3 connect=$4 lock_name=$5 label=$6 result=$7
shift 7
mkdir -p -m 700 "$work"
exec 5>"$work/lock"
flock -w 60 5 || { echo "an earlier run is still at work" >&2; exit 1; }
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

function resticScript(place: ResticPlace, text: string, ...words: readonly string[]): readonly string[] {
  const { volumeId, repository, connect, lockName, label, result } = place;
  const first = [workOf(volumeId), keyFile(volumeId), repository, connect, lockName, label, result];
  return volumeScript(`${RESTIC}\n${text}`, ...first, ...words);
}

/** Commands in a container that has the volume, around the copying. */
export type ContainerCommands = {
  /** Full name of the service whose container it is; absent: any that has the volume. */
  readonly service?: string | undefined;
  readonly before?: readonly string[] | undefined;
  readonly after?: readonly string[] | undefined;
};

export type BackupOptions = ContainerCommands & {
  readonly volume: string;
  /** Makes the repository in this format unless it is there. Absent: it must be there. */
  readonly newFormat?: number | undefined;
};

/**
 * The command after the backup belongs to a unit of systemd, which runs it as soon as this script is over, whatever ended it. So a database is not
 * left waiting.
 */
const AROUND = `unit=davit-backup-\${work##*/}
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

/** Backs up a volume. The result has a line with restic's exit code and the start in seconds, a line with its summary, and then its errors. */
export function backupArgv(place: ResticPlace, options: BackupOptions): readonly string[] {
  const { volume, newFormat, service = "", before = [], after = [] } = options;
  return resticScript(
    place,
    `volume=$1 format=$2 service=$3 before=$4 after=$5
path=$(place "$volume")
cd "\${path%/*}"
if [ -n "$format" ]; then
  # versions before 0.14 know the first format only, and no option for it
  version=$(restic init --help | grep -q -e --repository-version && echo "--repository-version=$format" || true)
  restic_here init $version >/dev/null 2>"$work/said" || grep -qE 'already (exists|initialized)' "$work/said" || tell
fi
${AROUND}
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
    newFormat === undefined ? "" : String(newFormat),
    service,
    quoteArgv(before),
    quoteArgv(after),
  );
}

/** Reads paths from restic's errors. Prints a line for each: its times of birth and change, or an error. */
export function fileTimesArgv(volume: string): readonly string[] {
  return volumeScript(`path=$(place "$1"); cd "\${path%/*}"; xargs -0 stat -c '%.9W %.9Z' -- 2>&1 || true`, volume);
}

/** The tag of a snapshot that lacks files which could not be read. */
export const INCOMPLETE = "davit-incomplete";

export function markIncompleteArgv(place: ResticPlace, snapshot: string): readonly string[] {
  return resticScript(place, `run tag --add ${INCOMPLETE} "$1" >/dev/null || tell\n: >"$result"`, snapshot);
}

/** Removes old backups. `keep`: options of restic's "forget". Incomplete snapshots are counted apart, so that they push out no complete one. */
export function forgetBackupsArgv(place: ResticPlace, keep: readonly string[]): readonly string[] {
  return resticScript(
    place,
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
export function snapshotsArgv(place: ResticPlace): readonly string[] {
  return resticScript(place, `run snapshots --json --host "$label" >"$result.new" || tell\nmv "$result.new" "$result"`);
}

/** Ends the script unless the disk has room for the data that a volume has now. */
const CHECK_ROOM = `room=$(df --output=avail -B1 "$path" | tail -n 1)
if [ "$needed" -ge "$room" ]; then echo "the disk has room for $((room / 1048576)) MiB, and the data needs $((needed / 1048576)) MiB" >&2; exit 1; fi`;

export type RestoreOptions = {
  /** The engine's volume that the data is collected in. What an earlier try left there is deleted. */
  readonly into: string;
  readonly clusterId: string;
  /** Id of a snapshot, or "latest". */
  readonly snapshot: string;
  /** Bytes that the data takes up, as far as that is known. */
  readonly bytes: number;
};

const unpack = (options: string): string => `into=$1 cluster=$2 snapshot=$3 needed=$4
trap 'rm -f "$key" "$work/running"; is_kept || docker volume rm "$into" >/dev/null 2>&1' EXIT
docker volume rm "$into" >/dev/null 2>&1 || true
path=$(open "$into" "$cluster")
${CHECK_ROOM}
run restore "$snapshot" ${options} --host "$label" --target "\${path%/*}" >/dev/null || tell`;

/** Unpacks a backup beside its volume. What is not whole does not stay: it may have filled the disk. */
export function restoreArgv(
  place: ResticPlace,
  { into, clusterId, snapshot, bytes }: RestoreOptions,
): readonly string[] {
  return resticScript(
    place,
    `is_kept() { [ -e "$result" ]; }
${unpack("")}
sync -f "$path"
: >"$result"`,
    into,
    clusterId,
    snapshot,
    String(bytes),
  );
}

/** Both take tests of find. They print "CHECKSUM  ./PATH" and "TYPE SIZE ./PATH". */
const RECORDS = `sums() { find . -ignore_readdir_race -type f "$@" -print0 | xargs -0 -r b2sum -z -l 128; }
sizes() { find . -ignore_readdir_race -mindepth 1 ! -type s "$@" \\( -type d -printf 'd - %p\\0' -o -printf '%y %s %p\\0' \\); }`;

export type TrialOptions = RestoreOptions & {
  readonly volume: string;
  /** Files that changed after this time are not compared. */
  readonly unchangedSinceMs: number;
};

/** Unpacks a backup, lists it and its volume, and deletes it. The result has a record "FILES BYTES", and then the lists for `differencesOf`. */
export function verifyBackupArgv(place: ResticPlace, options: TrialOptions): readonly string[] {
  const { into, clusterId, snapshot, bytes, volume, unchangedSinceMs } = options;
  return resticScript(
    place,
    `is_kept() { false; }
${unpack("--verify")}
${CHECKED}${RECORDS}
cd "$path"
{ sums; sizes; } | sort -z >"$work/restored"
volume=$(place "$5") last=no
sync -f "$volume"
cd "$volume"
checked /dev/null sums ! -newerct "@$6" >"$work/sums"
checked /dev/null sizes ! -newerct "@$6" >"$work/sizes"
sort -z -o "$work/unchanged" "$work/sums" "$work/sizes"
{ printf '%s %s\\0' "$(find "$path" -type f -printf . | wc -c)" "$(du -s -B1 "$path" | cut -f1)"
  for columns in -23 -13; do comm -z $columns "$work/unchanged" "$work/restored"; printf '\\0'; done
  cat "$work/sizes"; printf '\\0'
} >"$result"
rm "$work"/{restored,sums,sizes,unchanged}`,
    into,
    clusterId,
    snapshot,
    String(bytes),
    volume,
    (unchangedSinceMs / 1_000).toFixed(3),
  );
}

/** Speaks SFTP as the server of a repository on this host. */
export function sftpServerArgv(): readonly string[] {
  const places = ["/usr/lib/openssh", "/usr/libexec/openssh", "/usr/lib/ssh", "/usr/libexec"];
  const text = `for folder in ${places.join(" ")}; do if [ -x "$folder/sftp-server" ]; then exec "$folder/sftp-server" -u 077; fi; done
echo "the program sftp-server is missing: install openssh-sftp-server" >&2
exit 1`;
  return volumeScript(text);
}
