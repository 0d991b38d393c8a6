#!/bin/sh
# Prints "BYTES NAME" for each Docker volume that exists. For a volume that is bound to a host folder, it measures that
# folder. Agents of all releases can run it.
# Arguments: the names of the volumes.
# shellcheck disable=SC2016 # $.Mountpoint belongs to Docker's template.
format='{{.Name}} {{with .Options}}{{with .device}}{{.}}{{else}}{{$.Mountpoint}}{{end}}{{else}}{{.Mountpoint}}{{end}}'
docker volume inspect --format "$format" "$@" 2>/dev/null |
  while read -r name path; do
    size=$(du -s -B1 -- "$path" 2>/dev/null | cut -f1)
    if [ -n "$size" ]; then echo "$size $name"; fi
  done
