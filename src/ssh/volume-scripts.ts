// What copies the data of volumes on hosts: GNU tar, find and the engine's own command line. New data is unpacked into a volume of its own and
// takes its place at the end, by renaming. Each script may be killed at any point and run again. Argument lists; runs nothing.

import type { VolumeId } from "../core/model/ids.ts";

/** The engine's volume that new data of a volume is collected in. */
export function incomingName(id: VolumeId): string {
  return `davit-incoming-${id}`;
}

/** `place`: the directory of a volume; `open`: of an incoming one, which is made if there is none. Of extended attributes those are copied that programs set, and not those of the host's own policies. */
const COMMON = `set -euo pipefail
export LC_ALL=C
place() { docker volume inspect --format '{{.Mountpoint}}' "$1"; }
open() { place "$1" 2>/dev/null | grep . || { docker volume create --label "davit.cluster=$2" "$1" >/dev/null && place "$1"; }; }
extras="--numeric-owner --acls --xattrs --xattrs-include=user.* --xattrs-include=trusted.* --xattrs-include=security.capability --xattrs-include=security.NTACL"
set -f`;

/** What runs a script of bash, in which `place` and `open` are there, with words as $1, $2 … */
export function volumeScript(text: string, ...words: readonly string[]): readonly string[] {
  // its input is a socket: without this option bash takes that for a login and runs the user's .bashrc
  return ["bash", "--norc", "-c", `${COMMON}\n${text}`, "davit-volume", ...words];
}

/** Ends of messages that are no fault: the file system has no extended attributes. */
const UNSUPPORTED = "xattr(at)?: Operation not supported";
/** Ends of messages of tar, find and b2sum about a file that vanished or changed while it was read. */
const CHANGED = [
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
 * `checked LOG COMMAND…` runs a command that reads the files of a volume, and ends the script if it reports a fault. Exit codes do not tell a read
 * error from a vanished file, so the messages decide. With `last=yes` a vanished or changed file is a fault, too. Faults are written to LOG at once.
 */
export const CHECKED = `checked() {
  local log=$1 allowed='${UNSUPPORTED}' faults code=0
  shift
  [ "$last" = yes ] || allowed="$allowed|${CHANGED}"
  { faults=$("$@" 2>&1 >&6 | sed -E -e "/($allowed)\\$/d" -e "w $log") || code=$?; } 6>&1
  if [ -n "$faults" ]; then printf '%s\\n' "$faults" | sed -n 's/: Warning: /: /; 1,3p' >&2; exit 1; fi
  # higher codes mean that it was killed
  [ $code -lt 124 ] || exit $code
}
`;

/** `pack`: tar -c. It writes names into ACLs in spite of --numeric-owner, and other hosts have other numbers for them. So it sees no names. */
const PACK = `${CHECKED}pack() {
  set -- tar -c $extras --ignore-failed-read --warning=no-file-ignored "$@"
  unshare --mount true 2>/dev/null || { "$@"; return; }
  unshare --mount sh -c 'for file in /etc/passwd /etc/group; do mount -n --bind /dev/null $file 2>/dev/null; done; exec "$@"' sh "$@"
}
`;

/** Writes a volume as a tar archive. Files that change meanwhile are in it as they were when they were read. */
export function exportArgv(volume: string): readonly string[] {
  return volumeScript(
    `${PACK}
path=$(place "$1") last=no
checked /dev/null pack --pax-option=delete=atime,delete=ctime,delete=mtime -C "$path" .`,
    volume,
  );
}

/**
 * Unpacks a tar archive into an incoming volume. What an earlier try left there is deleted. The folder gets the owner and mode of the volume's,
 * unless the archive has an entry for it. Prints the number of files that the volume has now.
 */
export function receiveArgv(incoming: string, clusterId: string, volume: string): readonly string[] {
  return volumeScript(
    `docker volume rm "$1" >/dev/null 2>&1 || true
path=$(open "$1" "$2")
if old=$(place "$3" 2>/dev/null) && [ -d "$old" ]; then chown --reference="$old" "$path"; chmod "0$(stat -c %04a "$old")" "$path"; else old=; fi
tar -x -p $extras -C "$path"
sync -f "$path"
{ find "$old" ! -type d -printf . 2>/dev/null || true; } | wc -c`,
    incoming,
    clusterId,
    volume,
  );
}

/**
 * What is in a directory, one record for each file: type, mode, owner, group, links, size, time, name. The time has no fractions of a second, which
 * not every file system keeps, and directories have none at all. Sockets belong to programs that run.
 */
export const LIST = `list() {
  find . -ignore_readdir_race ! -type s \\( -type d -printf '%y %m %U %G - - - %p\\0' -o -printf '%y %m %U %G %n %s %T@ %p\\0' \\) |
    sed -z 's/^\\([^ ]* [^ ]* [^ ]* [^ ]* [^ ]* [^ ]* -\\{0,1\\}[0-9]*\\)\\.[0-9]* /\\1 /' | sort -z
}
`;

/** Lists what has arrived so far. */
export function listArgv(incoming: string, clusterId: string): readonly string[] {
  return volumeScript(
    `${LIST}
path=$(open "$1" "$2")
cd "$path"
list`,
    incoming,
    clusterId,
  );
}

export type Pass = {
  readonly volume: string;
  /** A directory of the host for lists, which is kept between passes. */
  readonly work: string;
  /** The services have stopped: nothing may change any more, and every fault counts. */
  readonly isLast: boolean;
};

function passWords({ volume, work, isLast }: Pass): readonly string[] {
  return [volume, work, isLast ? "yes" : "no"];
}

/** Compares the list of what is there with what is here. Notes what is to be sent, and writes the names that must go there. */
export const DIFFER = `${CHECKED}
# after a read error tar sends zeros under the file's own size and time, so the files of that pass are sent again
if [ -s "$work/faults" ]; then cp "$work/send" "$work/suspect"; rm "$work/faults"; fi
touch "$work/suspect"
# programs that write by way of memory change a file's time only after its pages were written
sync -f .
checked /dev/null list >"$work/here"
{ printf '.\\0'
  comm -z -13 "$work/there" "$work/here" | cut -z -d' ' -f8-
  [ ! -s "$work/suspect" ] || cut -z -d' ' -f8- "$work/here" | sort -z | comm -z -12 - "$work/suspect"
  checked /dev/null find . -ignore_readdir_race -cnewer "$work/since" ! -type s -print0
} | sort -zu >"$work/send"
# a name that stands for a file of another type is in the way, too
for side in there here; do cut -z -d' ' -f1,8- "$work/$side" | sort -z >"$work/$side.names"; done
comm -z -23 "$work/there.names" "$work/here.names" | cut -z -d' ' -f2-`;

/**
 * Reads the list of what has arrived, notes what is to be sent, and writes the names that must go there. Sent is what differs, and all that
 * changed since the last pass began: a file's size and time may be the same as before.
 */
export function compareArgv(pass: Pass): readonly string[] {
  return volumeScript(
    `${LIST}
volume=$1 work=$2 last=$3
if [ "$last" = yes ]; then
  users=$(docker ps --filter "volume=$volume" --format '{{.Names}}')
  if [ -n "$users" ]; then echo "container" $users "uses volume $volume" >&2; exit 1; fi
fi
path=$(place "$volume")
mkdir -p -m 700 "$work"
cat >"$work/there"
# files that an earlier move left there may be damaged
[ -e "$work/since" ] || { cut -z -d' ' -f8- "$work/there" | sort -z >"$work/suspect"; touch "$work/since"; }
touch "$work/next"
cd "$path"
${DIFFER}`,
    ...passWords(pass),
  );
}

/** Deletes the files that it reads the names of. */
export function removeArgv(incoming: string, clusterId: string): readonly string[] {
  return volumeScript('path=$(open "$1" "$2"); cd "$path"; xargs -0 -r rm -rf --', incoming, clusterId);
}

/** Writes what the last comparison found as a tar archive. */
export function sendArgv(pass: Pass): readonly string[] {
  return volumeScript(
    `${PACK}
volume=$1 work=$2 last=$3
path=$(place "$volume")
checked "$work/faults" pack --sparse --format=posix --pax-option=delete=atime,delete=ctime \\
  -C "$path" --no-recursion --null --verbatim-files-from -T "$work/send"`,
    ...passWords(pass),
  );
}

/** Unpacks what arrives over what is there. */
export function unpackArgv(incoming: string): readonly string[] {
  return volumeScript('path=$(place "$1"); tar -x -p $extras -C "$path"; sync -f "$path"', incoming);
}

/** The pass has arrived: the next one sends what changed since this one began. */
export function arrivedArgv(work: string): readonly string[] {
  return volumeScript('rm -f "$1/suspect"; mv "$1/next" "$1/since"', work);
}

/** Fails unless both lists are the same. */
export const SAME = `if ! cmp -s "$work/there" "$work/here"; then
  echo "the copy differs from the volume:" $(comm -z -3 "$work/there" "$work/here" | tr '\\0\\n' '\\n?' | cut -d' ' -f8- | sort -u | head -3) >&2
  exit 1
fi`;

/** Reads the list of what has arrived, and fails unless it is what the volume has. */
export function verifyArgv({ volume, work }: Omit<Pass, "isLast">): readonly string[] {
  return volumeScript(
    `${LIST}
path=$(place "$1") work=$2
cat >"$work/there"
cd "$path"
list >"$work/here"
${SAME}`,
    volume,
    work,
  );
}

/** Deletes the lists of a move. */
export function forgetArgv(work: string): readonly string[] {
  return volumeScript('rm -rf "$1"', work);
}

export type Placing = {
  readonly incoming: string;
  readonly volume: string;
  /** By it a second run knows that the first one was through. */
  readonly transferId: string;
  /** The node may have data of the volume already. Otherwise what is found under its name is somebody else's. */
  readonly replaces: boolean;
  /** Labels of the volume, if it has to be made. */
  readonly labels: Readonly<Record<string, string>>;
  /** Without incoming data nothing is new. */
  readonly isOptional?: boolean;
  /** A new volume that takes the replaced data, unless there is none. Absent: that data is deleted. */
  readonly keepAs?: string | undefined;
};

/** A file beside the data of a copy: when the volume was as the copy is, and on which node. */
export const SINCE = "davit-since";

/** A file beside the data of a volume, with the id of the transfer that put the data there. */
export const TRANSFER_MARK = "davit-transfer";

/** What the script says when there is nothing to put in place. */
export const DATA_GONE = "the new data is not there any more";

/** Puts incoming data in the place of a volume. Until the last renaming the old data is there. Prints the path of `keepAs` if it exists. */
export function placeArgv({
  incoming,
  volume,
  transferId,
  replaces,
  labels,
  isOptional = false,
  keepAs = "",
}: Placing): readonly string[] {
  return volumeScript(
    `${isOptional ? 'place "$1" >/dev/null 2>&1 || exit 0\n' : ""}incoming=$1 volume=$2 transfer=$3 replaces=$4 keep=$5
shift 5
users=$(docker ps --filter "volume=$volume" --format '{{.Names}}')
if [ -n "$users" ]; then echo "container" $users "uses volume $volume" >&2; exit 1; fi
target=$(place "$volume" 2>/dev/null) || { docker volume create "$@" "$volume" >/dev/null; target=$(place "$volume"); }
mark=\${target%/*}/${TRANSFER_MARK}
aside=\${target%/*}/davit-old
if source=$(place "$incoming" 2>/dev/null) && [ -d "$source" ]; then
  if [ -d "$target" ]; then
    if [ "$replaces" = no ] && [ "$(cat "$mark" 2>/dev/null)" != "$transfer" ] && [ -n "$(ls -A "$target")" ]; then
      echo "there is data in a volume $volume already, which is not from this cluster: delete or rename it" >&2; exit 1
    fi
    rm -rf "$aside"
    if [ -n "$keep" ] && [ -n "$(ls -A "$target")" ]; then
      docker volume create "$keep" >/dev/null
      kept=$(place "$keep")
      mv -T "$target" "$kept"
    else
      mv -T "$target" "$aside"
    fi
  fi
  printf %s "$transfer" >"$mark"
  mv -T "$source" "$target"
  if [ -e "\${source%/*}/${SINCE}" ]; then cp "\${source%/*}/${SINCE}" "\${target%/*}/${SINCE}"; fi
  sync -f "$target"
elif [ "$(cat "$mark" 2>/dev/null)" != "$transfer" ]; then
  echo "${DATA_GONE}" >&2; exit 1
fi
rm -rf "$aside"
docker volume rm "$incoming" >/dev/null 2>&1 || true
[ -z "$keep" ] || place "$keep" 2>/dev/null || true`,
    incoming,
    volume,
    transferId,
    replaces ? "yes" : "no",
    keepAs,
    ...Object.entries(labels).flatMap(([key, value]) => ["--label", `${key}=${value}`]),
  );
}

/** Deletes incoming data that nobody waits for any more. */
export function discardArgv(incoming: string): readonly string[] {
  return volumeScript('docker volume rm "$1" >/dev/null 2>&1 || true', incoming);
}
