#!/bin/sh
# Prints the name of each Docker volume in which no file has changed since the agent last wrote the volume's history.
# A volume without a history, or with a folder that cannot be read, is not printed.
# Arguments: the names of the volumes.
docker volume inspect --format '{{.Name}} {{.Mountpoint}}' "$@" 2>/dev/null |
  while read -r name path; do
    if changed=$(find "$path" -mindepth 1 -cnewer "$path/../davit-history.json" -print -quit 2>/dev/null); then
      if [ -z "$changed" ]; then echo "$name"; fi
    fi
  done
