#!/bin/sh
# Prepares this project for Docker Compose on this Linux host. It replaces no data that exists here, and starts nothing.
set -eu
export_folder=$(cd "$(dirname "$0")" && pwd)

fail() {
  echo "load.sh: $1" >&2
  exit 1
}

# open_files PATH: only its owner can read an export, and containers often run as another user.
open_files() {
  [ ! -e "$1" ] ||
    find "$1" \( -samefile "$export_folder" -o -name .env \) -prune -o ! -type l -exec chmod go+rX {} +
}

# load_image ARCHIVE NAME_IN_ARCHIVE NAME
load_image() {
  docker load --quiet --input "$export_folder/$1"
  docker tag "$2" "$3"
}

begin_data() {
  [ "$(id -u)" = 0 ] || fail "only root can give the data its owners: run this script with sudo"
  docker compose config --quiet || fail "supply what README.md lists, then run this script again"
  [ -z "$(docker compose ps --all --quiet)" ] || fail "the project has containers on this host, so nothing was loaded"
  earlier_volumes=$(docker volume ls --quiet)
  project=$(docker compose config | sed -n 's/^name: //p')
  external_volumes=
  trap '[ $? = 0 ] || remove_new_volumes' EXIT
  trap 'exit 1' HUP INT TERM
}

# A second run would take the empty or half-filled volumes of a failed one for the user's own.
remove_new_volumes() {
  docker compose rm --force --volumes >/dev/null 2>&1 || true
  for volume in $external_volumes $(docker volume ls --quiet --filter "label=com.docker.compose.project=$project"); do
    echo "$earlier_volumes" | grep -qxF -- "$volume" || docker volume rm "$volume" >/dev/null || true
  done
  echo "load.sh: the data is not loaded, so do not start the project. Remove the cause, and run this script again" >&2
}

# create_external_volume NAME
create_external_volume() {
  external_volumes="$external_volumes $1"
  docker volume create "$1"
}

# extract ARCHIVE FOLDER [OPTION...]
extract() {
  archive=$export_folder/$1 folder=$2
  shift 2
  mkdir -p "$folder"
  tar --extract --preserve-permissions --numeric-owner --acls --xattrs --xattrs-include='*' \
    --anchored --no-wildcards "$@" --file "$archive" --directory "$folder"
  echo "loaded ${archive##*/}"
}

# load_folder ARCHIVE FOLDER [--exclude=PATH...]: the options name other parts of the export that are in the folder.
load_folder() {
  if [ -e "$export_folder/$1.loaded" ]; then
    echo "$2 was loaded before, and stays as it is"
    return
  fi
  [ $# -gt 2 ] || [ ! -e "$2" ] || [ -z "$(ls -A "$2")" ] || fail "$2 is not empty: move it away"
  extract "$@"
  touch "$export_folder/$1.loaded"
}

# load_file ARCHIVE PATH
load_file() {
  [ ! -e "$2" ] || [ -e "$export_folder/$1.loaded" ] || fail "$2 exists: move it away"
  [ -e "$2" ] || tar --extract --preserve-permissions --numeric-owner --file "$export_folder/$1" \
    --directory "$(mkdir -p "${2%/*}" && echo "${2%/*}")" "./${2##*/}"
  touch "$export_folder/$1.loaded"
}

# load_volume ARCHIVE SERVICE PATH_IN_CONTAINER: a new volume has the image's files, which the data replaces.
load_volume() {
  container=$(docker compose ps --all --quiet "$2" | head -n 1)
  [ -n "$container" ] || fail "the service $2 has no container: is its profile active?"
  volume=$(docker inspect --format '{{range .Mounts}}{{.Name}}:{{println .Destination}}{{end}}' "$container" |
    while IFS=: read -r name path; do [ "$path" != "$3" ] || echo "$name"; done)
  [ -n "$volume" ] || fail "the service $2 has no volume at $3"
  if echo "$earlier_volumes" | grep -qxF -- "$volume"; then
    fail "the volume $volume existed before, and stays as it is. If you do not need its data, remove it"
  fi
  mount_point=$(docker volume inspect --format '{{.Mountpoint}}' "$volume")
  [ -d "$mount_point" ] || fail "the volume $volume is not on this host: run this script where Docker runs"
  find "$mount_point" -mindepth 1 -delete
  extract "$1" "$mount_point"
}
