#!/bin/sh
# Prints "NAME FILES TIME" for each Docker volume in which no file has changed since the agent last wrote the volume's
# history. FILES is the number of its files, and TIME is the first second after their last modification. A volume without
# a history, or with a folder that cannot be read, is not printed.
# Arguments: the names of the volumes.
docker volume inspect --format '{{.Name}} {{.Mountpoint}}' "$@" 2>/dev/null |
  while read -r name path; do
    changed=$(find "$path" -mindepth 1 -cnewer "$path/../davit-history.json" -print -quit 2>/dev/null) || continue
    [ -z "$changed" ] || continue
    find "$path" -type f -printf '%T@\n' |
      awk -v name="$name" '$1 > last { last = $1 } END { printf "%s %d %.0f\n", name, NR, int(last) + 1 }'
  done
