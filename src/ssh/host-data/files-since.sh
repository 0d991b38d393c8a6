#!/bin/sh
# Prints "FILES OLDER CHANGED" for a Docker volume: the number of its files, how many of them were not modified after the
# given time, and how many files and folders have changed in any way since then. Fails if it cannot read them all.
# Arguments: the name of the volume, and a time in seconds since 1970.
path=$(docker volume inspect --format '{{.Mountpoint}}' "$1") || exit
{ find "$path/" -ignore_readdir_race -printf '%y %T@ %C@\n' || echo failed; } |
  awk -v time="$2" '
    $1 == "failed" { failed = 1 }
    $1 != "d" { files++; if ($2 <= time) older++ }
    $3 > time { changed++ }
    END { if (failed) exit 1; printf "%d %d %d\n", files, older, changed }'
