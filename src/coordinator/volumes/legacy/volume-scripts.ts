// Builds the commands that copy a volume's data to its replica (a second copy on another host). They use GNU `tar`,
// `find` and the Docker CLI. New data is unpacked into a temporary "incoming" volume, and a rename puts it in place at
// the end. Each script can be killed at any point and run again.

/**
 * The preamble of every script. `place` prints a volume's directory. `open` does the same, but first creates the volume
 * if needed. `extras` holds the tar options that copy the extended attributes set by programs, but not those set by the
 * host's security policies.
 */
const SCRIPT_PREAMBLE = `set -euo pipefail
export LC_ALL=C
place() { docker volume inspect --format '{{.Mountpoint}}' "$1"; }
open() { place "$1" 2>/dev/null | grep . || { docker volume create --label "davit.cluster=$2" "$1" >/dev/null && place "$1"; }; }
extras="--numeric-owner --acls --xattrs --xattrs-include=user.* --xattrs-include=trusted.* --xattrs-include=security.capability --xattrs-include=security.NTACL"
set -f`;

/** Returns the argv that runs a bash script after the preamble, with `args` as $1, $2 and so on. */
export function volumeScript(text: string, ...args: readonly string[]): readonly string[] {
  // Standard input is a socket. Without --norc, bash would take that for a remote login and run the user's .bashrc.
  return ["bash", "--norc", "-c", `${SCRIPT_PREAMBLE}\n${text}`, "davit-volume", ...args];
}

/** Matches the end of the harmless message that a file system does not support extended attributes. */
const XATTR_UNSUPPORTED_PATTERN = "xattr(at)?: Operation not supported";
/**
 * Matches the ends of the messages that `tar`, `find` and `b2sum` print if a file is deleted or changed while they read
 * it.
 */
const FILE_CHANGED_PATTERN = [
  "No such file or directory",
  "Not a directory",
  "Is a directory",
  "Too many levels of symbolic links",
  "Cannot readlink: Invalid argument",
  "xattr(at)?: No data available",
  "File removed before we read it",
  "file changed as we read it",
  "File shrank by [0-9]+ bytes?; padding with zeros",
].join("|");

/**
 * Defines `checked LOG COMMAND…`, which runs a command that reads a volume's files and fails the script if the command
 * prints an error. It checks the messages, because exit codes do not distinguish a read error from a deleted file. In
 * the final pass (`last=yes`), a deleted or changed file is an error too. Errors are written to LOG immediately.
 */
export const CHECKED_FUNCTION = `checked() {
  local log=$1 allowed='${XATTR_UNSUPPORTED_PATTERN}' faults code=0
  shift
  [ "$last" = yes ] || allowed="$allowed|${FILE_CHANGED_PATTERN}"
  { faults=$("$@" 2>&1 >&6 | sed -E -e "/($allowed)\\$/d" -e "w $log") || code=$?; } 6>&1
  if [ -n "$faults" ]; then printf '%s\\n' "$faults" | sed -n 's/: Warning: /: /; 1,3p' >&2; exit 1; fi
  # exit codes from 124 up mean that the command was killed or could not run
  [ $code -lt 124 ] || exit $code
}
`;

/**
 * Defines `pack`, which runs `tar -c` with /etc/passwd and /etc/group hidden. Otherwise tar writes user names into ACLs
 * despite --numeric-owner, and other hosts map these names to other IDs.
 */
const PACK_FUNCTION = `${CHECKED_FUNCTION}pack() {
  set -- tar -c $extras --ignore-failed-read --warning=no-file-ignored "$@"
  unshare --mount true 2>/dev/null || { "$@"; return; }
  unshare --mount sh -c 'for file in /etc/passwd /etc/group; do mount -n --bind /dev/null $file 2>/dev/null; done; exec "$@"' sh "$@"
}
`;

/**
 * Defines `list`, which prints one record per file: type, mode, owner, group, link count, size, mtime and name. The
 * mtime is cut to whole seconds, because not every file system stores fractions, and is omitted for directories.
 * Sockets are skipped, because they belong to running programs.
 */
export const LIST_FUNCTION = `list() {
  find . -ignore_readdir_race ! -type s \\( -type d -printf '%y %m %U %G - - - %p\\0' -o -printf '%y %m %U %G %n %s %T@ %p\\0' \\) |
    sed -z 's/^\\([^ ]* [^ ]* [^ ]* [^ ]* [^ ]* [^ ]* -\\{0,1\\}[0-9]*\\)\\.[0-9]* /\\1 /' | sort -z
}
`;

export type TransferPass = {
  readonly volume: string;
  /** A working directory on the host for file lists. It is kept between passes. */
  readonly workDir: string;
  /** True for the final pass, after the services have stopped. No file may change then, so every error is fatal. */
  readonly isFinalPass: boolean;
};

function passArgs({ volume, workDir: work, isFinalPass }: TransferPass): readonly string[] {
  return [volume, work, isFinalPass ? "yes" : "no"];
}

/**
 * Compares the target's file list (`there`) with the source's (`here`). Records the files to send (`send`), and prints
 * the names to delete on the target. `suspect` lists files that may be damaged on the target. `faults` holds the read
 * errors of the previous pass. Files that changed after the timestamp file `since` are always sent.
 */
export const COMPARE_LISTS_SCRIPT = `${CHECKED_FUNCTION}
# after a read error tar sends zeros under the file's own size and time, so the files of that pass are sent again
if [ -s "$work/faults" ]; then cp "$work/send" "$work/suspect"; rm "$work/faults"; fi
touch "$work/suspect"
# flush first: a write through mmap changes the timestamp of a file only after its pages were written back
sync -f .
checked /dev/null list >"$work/here"
{ printf '.\\0'
  comm -z -13 "$work/there" "$work/here" | cut -z -d' ' -f8-
  [ ! -s "$work/suspect" ] || cut -z -d' ' -f8- "$work/here" | sort -z | comm -z -12 - "$work/suspect"
  checked /dev/null find . -ignore_readdir_race -cnewer "$work/since" ! -type s -print0
} | sort -zu >"$work/send"
# also delete target files whose type differs from that of the source file with the same name
for side in there here; do cut -z -d' ' -f1,8- "$work/$side" | sort -z >"$work/$side.names"; done
comm -z -23 "$work/there.names" "$work/here.names" | cut -z -d' ' -f2-`;

/** Deletes the files whose names it reads from standard input. */
export function removeFilesArgv(incoming: string, clusterId: string): readonly string[] {
  return volumeScript('path=$(open "$1" "$2"); cd "$path"; xargs -0 -r rm -rf --', incoming, clusterId);
}

/** Writes the files that the last comparison selected to standard output, as a tar archive. */
export function sendArgv(pass: TransferPass): readonly string[] {
  return volumeScript(
    `${PACK_FUNCTION}
volume=$1 work=$2 last=$3
path=$(place "$volume")
checked "$work/faults" pack --sparse --format=posix --pax-option=delete=atime,delete=ctime \\
  -C "$path" --no-recursion --null --verbatim-files-from -T "$work/send"`,
    ...passArgs(pass),
  );
}

/** Unpacks a tar archive from standard input over the incoming volume's files. */
export function unpackArgv(incoming: string): readonly string[] {
  return volumeScript('path=$(place "$1"); tar -x -p $extras -C "$path"; sync -f "$path"', incoming);
}

/** Fails unless the source's and the target's file lists are identical. */
export const ASSERT_SAME_LISTS_SCRIPT = `if ! cmp -s "$work/there" "$work/here"; then
  echo "the copy differs from the volume:" $(comm -z -3 "$work/there" "$work/here" | tr '\\0\\n' '\\n?' | cut -d' ' -f8- | sort -u | head -3) >&2
  exit 1
fi`;

export type SwapOptions = {
  readonly incoming: string;
  readonly volume: string;
  /**
   * Identifies this transfer of data. The script saves the ID next to the data, so that a retry can detect that an
   * earlier run has already completed.
   */
  readonly transferId: string;
  /**
   * True if existing data of the volume on this node may be overwritten. Otherwise, such data is treated as unrelated
   * and the script fails.
   */
  readonly mayOverwrite: boolean;
  /** The labels for the volume, if it has to be created. */
  readonly labels: Readonly<Record<string, string>>;
  /** If true, a missing incoming volume means that there is nothing to do. */
  readonly skipIfIncomingMissing?: boolean;
};

/** The name of a file next to a replica's data. It records the time of the last sync and the source node. */
export const SYNC_TIME_FILE = "davit-since";

/** The name of a file next to a volume's data. It holds the ID of the transfer that delivered the data. */
const TRANSFER_MARKER_FILE = "davit-transfer";

/** The script's error message if the incoming data is missing. */
const INCOMING_DATA_MISSING_MESSAGE = "the new data is not there any more";

/**
 * Replaces a volume's data with the incoming data. The old data exists until the final rename.
 */
export function swapInArgv({
  incoming,
  volume,
  transferId,
  mayOverwrite,
  labels,
  skipIfIncomingMissing = false,
}: SwapOptions): readonly string[] {
  return volumeScript(
    `${skipIfIncomingMissing ? 'place "$1" >/dev/null 2>&1 || exit 0\n' : ""}incoming=$1 volume=$2 transfer=$3 replaces=$4
shift 4
users=$(docker ps --filter "volume=$volume" --format '{{.Names}}')
if [ -n "$users" ]; then echo "container" $users "uses volume $volume" >&2; exit 1; fi
target=$(place "$volume" 2>/dev/null) || { docker volume create "$@" "$volume" >/dev/null; target=$(place "$volume"); }
mark=\${target%/*}/${TRANSFER_MARKER_FILE}
aside=\${target%/*}/davit-old
if source=$(place "$incoming" 2>/dev/null) && [ -d "$source" ]; then
  if [ -d "$target" ]; then
    if [ "$replaces" = no ] && [ "$(cat "$mark" 2>/dev/null)" != "$transfer" ] && [ -n "$(ls -A "$target")" ]; then
      echo "there is data in a volume $volume already, which is not from this cluster: delete or rename it" >&2; exit 1
    fi
    rm -rf "$aside"
    mv -T "$target" "$aside"
  fi
  printf %s "$transfer" >"$mark"
  mv -T "$source" "$target"
  if [ -e "\${source%/*}/${SYNC_TIME_FILE}" ]; then cp "\${source%/*}/${SYNC_TIME_FILE}" "\${target%/*}/${SYNC_TIME_FILE}"; fi
  sync -f "$target"
elif [ "$(cat "$mark" 2>/dev/null)" != "$transfer" ]; then
  echo "${INCOMING_DATA_MISSING_MESSAGE}" >&2; exit 1
fi
rm -rf "$aside"
docker volume rm "$incoming" >/dev/null 2>&1 || true`,
    incoming,
    volume,
    transferId,
    mayOverwrite ? "yes" : "no",
    ...Object.entries(labels).flatMap(([key, value]) => ["--label", `${key}=${value}`]),
  );
}

/** Deletes an incoming volume that is no longer needed. */
export function discardIncomingArgv(incoming: string): readonly string[] {
  return volumeScript('docker volume rm "$1" >/dev/null 2>&1 || true', incoming);
}
