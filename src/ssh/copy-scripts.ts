// What keeps a second copy of a volume on another host. The complete copy has the volume's own name there. A newer one grows beside it from hard
// links to its files, and takes its place when it is complete. So a host that dies in the middle leaves a whole copy. Argument lists; runs nothing.

import type { VolumeId } from "../core/model/ids.ts";
import { DIFFER, LIST, SAME, volumeScript, SINCE } from "./volume-scripts.ts";

/** The engine's volume in which a newer copy grows. */
export function growingName(id: VolumeId): string {
  return `davit-copying-${id}`;
}

/** Files of a growing copy have more links than those of the volume. Without them a new link still shows by the time of the change. */
const LIST_WITHOUT_LINKS = LIST.replace("%n", "-");
/** `copy`: the directory of a volume, if it holds a copy. */
const COPY = `copy() { place "$1" 2>/dev/null | { read -r path && [ -e "\${path%/*}/${SINCE}" ] && echo "$path"; }; }`;

export type CopyPlaces = { readonly growing: string; readonly volume: string };

/** Writes since when the copy lacks changes, and what is in it: of the growing one, otherwise of the complete one. */
export function listCopyArgv({ growing, volume }: CopyPlaces): readonly string[] {
  return volumeScript(
    `${LIST_WITHOUT_LINKS}${COPY}
if path=$(place "$1" 2>/dev/null) || path=$(copy "$2"); then
  cat "\${path%/*}/${SINCE}" 2>/dev/null || printf '0 -\\0'
  cd "$path"
  list
else
  printf '0 -\\0'
fi`,
    growing,
    volume,
  );
}

export type CopyPass = {
  readonly volume: string;
  /** A directory of the host for lists. */
  readonly work: string;
  /** The node that has the volume: times of another one mean nothing here. */
  readonly nodeId: string;
  /** Containers that use it are paused: nothing may change any more, and every fault counts. */
  readonly isPaused: boolean;
};

/** Reads what `listCopyArgv` writes, notes what differs, and says how many files that are. */
export function compareCopyArgv({ volume, work, nodeId, isPaused }: CopyPass): readonly string[] {
  return volumeScript(
    `${LIST_WITHOUT_LINKS}
volume=$1 work=$2 last=$4
path=$(place "$volume")
mkdir -p -m 700 "$work"
IFS=' ' read -r -d '' since node
cat >"$work/there"
[ "$node" = "$3" ] || since=0
touch -d "@$since" "$work/since"
touch "$work/next"
cd "$path"
${DIFFER} >"$work/gone"
# the directory itself is always sent, but it counts only if the copy lacks it or differs
same=0; if cmp -s "$work/there" "$work/here"; then same=1; fi
echo $(($(cat "$work/send" "$work/gone" | tr -dc '\\0' | wc -c) - same))`,
    volume,
    work,
    nodeId,
    isPaused ? "yes" : "no",
  );
}

/** Lets a newer copy grow from the complete one, unless one grows already. */
export function growArgv({ growing, volume }: CopyPlaces, clusterId: string): readonly string[] {
  return volumeScript(
    `${COPY}
if ! place "$1" >/dev/null 2>&1; then
  path=$(open "$1" "$3")
  if from=$(copy "$2"); then
    cp -al "$from/." "$path/"
    cp "\${from%/*}/${SINCE}" "\${path%/*}/${SINCE}"
  fi
fi`,
    growing,
    volume,
    clusterId,
  );
}

/** Writes the names of files that the volume does not have any more. */
export function goneArgv(work: string): readonly string[] {
  return volumeScript('cat "$1/gone"', work);
}

/** Call it when a pass has arrived. Writes when the last comparison began. What changes later is not in the copy. */
export function sinceArgv(work: string, nodeId: string): readonly string[] {
  return volumeScript(`rm -f "$1/suspect"; printf '%s %s\\0' "$(stat -c %.9Y "$1/next")" "$2"`, work, nodeId);
}

/** Keeps that beside the growing copy. */
export function keepSinceArgv(growing: string): readonly string[] {
  return volumeScript(
    `path=$(place "$1")
cat >"\${path%/*}/${SINCE}.new"
mv "\${path%/*}/${SINCE}.new" "\${path%/*}/${SINCE}"`,
    growing,
  );
}

/** Reads what `listCopyArgv` writes, and fails unless it is what the volume had at the last comparison. */
export function verifyCopyArgv(work: string): readonly string[] {
  return volumeScript(
    `work=$1
read -r -d '' since
cat >"$work/there"
${SAME}`,
    work,
  );
}

/**
 * Pauses the containers that use these volumes. systemd lets them go on after `limitS` seconds, whatever becomes of the coordinator, the agent and this
 * script.
 */
export function pauseArgv(work: string, limitS: number, volumes: readonly string[]): readonly string[] {
  return volumeScript(
    `work=$1 limit=$2
shift 2
mkdir -p -m 700 "$work"
for volume; do docker ps -q --filter "volume=$volume" --filter status=running; done | sort -u >"$work/paused"
ids=$(cat "$work/paused")
[ -n "$ids" ] || exit 0
systemd-run --quiet --collect --on-active="$limit" --timer-property=AccuracySec=100ms sh -c 'docker unpause "$@" || true' sh $ids
docker pause $ids >/dev/null`,
    work,
    String(limitS),
    ...volumes,
  );
}

/** Lets these containers go on. Fails if one has run since they were paused. */
export function resumeArgv(work: string, volumes: readonly string[]): readonly string[] {
  return volumeScript(
    `work=$1
shift
running=$(for volume; do docker ps -q --filter "volume=$volume" --filter status=running; done)
ids=$(cat "$work/paused")
[ -z "$ids" ] || docker unpause $ids >/dev/null 2>&1 || true
if [ -n "$running" ]; then echo "its containers ran on before all changes were copied" >&2; exit 1; fi`,
    work,
    ...volumes,
  );
}
