// Builds the commands that maintain a replica of a volume on another host. On that host, the replica is a Docker volume
// with the same name. Each sync writes to a staging volume, which at first holds hard links to the replica's files. The
// staging volume replaces the replica only when the sync is complete. The scripts use two shell functions from
// volume-scripts.ts. `place` prints a volume's directory. `open` does the same, but first creates the volume if it is
// missing.

import type { VolumeId } from "#core/base/ids.ts";
import {
  COMPARE_LISTS_SCRIPT,
  LIST_FUNCTION,
  ASSERT_SAME_LISTS_SCRIPT,
  volumeScript,
  SYNC_TIME_FILE,
} from "./volume-scripts.ts";

/** Returns the name of the Docker volume in which the next replica is staged. */
export function stagingVolumeName(id: VolumeId): string {
  return `davit-copying-${id}`;
}

/**
 * A variant of the shell function `list`, which lists a volume's files. It omits link counts, because files in the
 * staging volume have extra hard links. New links are still detected by their ctime.
 */
const LIST_FUNCTION_WITHOUT_LINK_COUNTS = LIST_FUNCTION.replace("%n", "-");
/** Defines the shell function `copy`, which prints a volume's directory if the volume holds a replica. */
const REPLICA_PATH_FUNCTION = `copy() { place "$1" 2>/dev/null | { read -r path && [ -e "\${path%/*}/${SYNC_TIME_FILE}" ] && echo "$path"; }; }`;

export type ReplicaVolumes = { readonly staging: string; readonly volume: string };

/**
 * Prints the last sync time and the file list of the staging volume, or of the complete replica if there is no staging
 * volume.
 */
export function listReplicaArgv({ staging, volume }: ReplicaVolumes): readonly string[] {
  return volumeScript(
    `${LIST_FUNCTION_WITHOUT_LINK_COUNTS}${REPLICA_PATH_FUNCTION}
if path=$(place "$1" 2>/dev/null) || path=$(copy "$2"); then
  cat "\${path%/*}/${SYNC_TIME_FILE}" 2>/dev/null || printf '0 -\\0'
  cd "$path"
  list
else
  printf '0 -\\0'
fi`,
    staging,
    volume,
  );
}

export type ReplicaSyncPass = {
  readonly volume: string;
  /** A working directory on the host, for file lists. */
  readonly workDir: string;
  /** The node that has the source volume. A sync time recorded by another node is ignored. */
  readonly sourceNodeId: string;
  /** True if the volume's containers are paused. No file may change then, so every error is fatal. */
  readonly isPaused: boolean;
};

/**
 * Reads the output of `listReplicaArgv`, records the files that differ, and prints how many there are. The script
 * writes lists to the working directory. The file `there` lists the replica's files, the file `here` lists the source's
 * files, and the file `gone` lists the deleted files.
 */
export function compareReplicaArgv({
  volume,
  workDir: work,
  sourceNodeId,
  isPaused,
}: ReplicaSyncPass): readonly string[] {
  return volumeScript(
    `${LIST_FUNCTION_WITHOUT_LINK_COUNTS}
volume=$1 work=$2 last=$4
path=$(place "$volume")
mkdir -p -m 700 "$work"
IFS=' ' read -r -d '' since node
cat >"$work/there"
[ "$node" = "$3" ] || since=0
touch -d "@$since" "$work/since"
touch "$work/next"
cd "$path"
${COMPARE_LISTS_SCRIPT} >"$work/gone"
# the directory itself is always sent, but it counts only if the copy lacks it or differs
same=0; if cmp -s "$work/there" "$work/here"; then same=1; fi
echo $(($(cat "$work/send" "$work/gone" | tr -dc '\\0' | wc -c) - same))`,
    volume,
    work,
    sourceNodeId,
    isPaused ? "yes" : "no",
  );
}

/** Creates the staging volume from hard links to the complete replica, unless it already exists. */
export function createStagingArgv({ staging, volume }: ReplicaVolumes, clusterId: string): readonly string[] {
  return volumeScript(
    `${REPLICA_PATH_FUNCTION}
if ! place "$1" >/dev/null 2>&1; then
  path=$(open "$1" "$3")
  if from=$(copy "$2"); then
    cp -al "$from/." "$path/"
    cp "\${from%/*}/${SYNC_TIME_FILE}" "\${path%/*}/${SYNC_TIME_FILE}"
  fi
fi`,
    staging,
    volume,
    clusterId,
  );
}

/** Prints the names of the files that have been deleted from the source volume. */
export function deletedFilesArgv(workDir: string): readonly string[] {
  return volumeScript('cat "$1/gone"', workDir);
}

/**
 * Prints the time at which the last comparison started, which is the replica's sync time: later changes are not in the
 * replica. Call it after the changed files have been transferred. Also deletes the work file `suspect`,
 * which lists the files that had to be sent again after a read error.
 */
export function syncTimeArgv(workDir: string, nodeId: string): readonly string[] {
  return volumeScript(`rm -f "$1/suspect"; printf '%s %s\\0' "$(stat -c %.9Y "$1/next")" "$2"`, workDir, nodeId);
}

/** Reads the output of `syncTimeArgv` and stores it next to the staging volume's data. */
export function saveSyncTimeArgv(staging: string): readonly string[] {
  return volumeScript(
    `path=$(place "$1")
cat >"\${path%/*}/${SYNC_TIME_FILE}.new"
mv "\${path%/*}/${SYNC_TIME_FILE}.new" "\${path%/*}/${SYNC_TIME_FILE}"`,
    staging,
  );
}

/** Reads the output of `listReplicaArgv`. Fails unless that list matches the source volume at the last comparison. */
export function verifyReplicaArgv(workDir: string): readonly string[] {
  return volumeScript(
    `work=$1
read -r -d '' since
cat >"$work/there"
${ASSERT_SAME_LISTS_SCRIPT}`,
    workDir,
  );
}

/**
 * Pauses the containers that use these volumes. A systemd timer unpauses them after `maxPauseSeconds` seconds, even if the
 * coordinator, the agent or this script fails.
 */
export function pauseArgv(workDir: string, maxPauseSeconds: number, volumes: readonly string[]): readonly string[] {
  return volumeScript(
    `work=$1 limit=$2
shift 2
mkdir -p -m 700 "$work"
for volume; do docker ps -q --filter "volume=$volume" --filter status=running; done | sort -u >"$work/paused"
ids=$(cat "$work/paused")
[ -n "$ids" ] || exit 0
systemd-run --quiet --collect --on-active="$limit" --timer-property=AccuracySec=100ms sh -c 'docker unpause "$@" || true' sh $ids
docker pause $ids >/dev/null`,
    workDir,
    String(maxPauseSeconds),
    ...volumes,
  );
}

/**
 * Unpauses the containers. Fails if a container that uses these volumes is already running, because it may have written
 * data before the copy finished.
 */
export function resumeArgv(workDir: string, volumes: readonly string[]): readonly string[] {
  return volumeScript(
    `work=$1
shift
running=$(for volume; do docker ps -q --filter "volume=$volume" --filter status=running; done)
ids=$(cat "$work/paused")
[ -z "$ids" ] || docker unpause $ids >/dev/null 2>&1 || true
if [ -n "$running" ]; then echo "its containers resumed before all changes were copied" >&2; exit 1; fi`,
    workDir,
    ...volumes,
  );
}
