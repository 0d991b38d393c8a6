#!/bin/sh
# Deletes the files of a local Docker volume before `docker volume rm`, which would block all other volumes for as long as
# that takes. They are first moved aside. Until it is clear that no container has the volume, it has no folder, so none
# can start with it and write where the files may have to return. Prints "emptied" if the files are gone.
# Arguments: the name of the volume.
set -eu
data=$(docker volume inspect --format '{{if and (eq .Driver "local") (not .Options)}}{{.Mountpoint}}{{end}}' "$1")
case $data in */"$1"/_data) ;; *) exit 0 ;; esac
if [ -L "$data" ]; then exit 0; fi
cd "${data%/_data}"
aside=$(mktemp -d davit-deleted.XXXXXX)
find . -mindepth 1 -maxdepth 1 ! -name 'davit-deleted.*' ! -name opts.json -exec mv -t "$aside" {} +
if ! users=$(docker ps --all --quiet --filter "volume=$1") || [ -n "$users" ]; then
  find "$aside" -mindepth 1 -maxdepth 1 -exec mv -t . {} +
  rmdir "$aside"
  echo "a container may have begun to use it" >&2
  exit 1
fi
mkdir -p _data
nice -n 10 ionice -c 2 -n 7 rm -rf --one-file-system davit-deleted.*
echo emptied
