#!/bin/sh
# Prints "NAME FILES" for each Docker volume that exists. FILES is the number of its files that were not modified after
# the given time.
# Arguments: pairs of a volume's name and a time in seconds since 1970.
while [ $# -ge 2 ]; do
  if path=$(docker volume inspect --format '{{.Mountpoint}}' "$1" 2>/dev/null); then
    echo "$1 $(find "$path" -type f ! -newermt "@$2" -printf . | wc -c)"
  fi
  shift 2
done
