#!/bin/sh
# Migrates the database back and restores the previous binary. It can be run again after any interruption: until the
# rename, the newer davit still starts.
# "$1": the binary. "$2": the unit. "$3": the data directory. "$4": the schema version of the previous binary.

set -eu
binary=$1 unit=$2 dir=$3 schema=$4

as_owner() {
  if [ "$owner" = root ]; then "$@"; else runuser -u "$owner" -- "$@"; fi
}

systemctl stop "$unit"
owner=$(stat -c %U "$dir")
if ! as_owner "$binary" up --data-dir "$dir" --to-schema "$schema" >&2; then
  systemctl start "$unit"
  exit 1
fi
for other in "$(dirname "$binary")"/davit-linux-*.previous; do
  [ ! -e "$other" ] || mv -f "$other" "${other%.previous}"
done
mv -f "$binary.previous" "$binary"
systemctl start "$unit"
