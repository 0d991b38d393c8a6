#!/bin/sh
# Writes standard input to the file "$1" and checks that it has "$2" bytes. Also deletes older backups, and partial
# files of interrupted runs.
# Variables: FOLDER, MIN_FREE_KB, STATE_BACKUP_LIMIT.

set -eu
umask 077
mkdir -p "$FOLDER"
cd "$FOLDER"
rm -f ./*.part
free_kb=$(df -Pk . | awk 'NR == 2 { print $4 }')
if [ "$free_kb" -lt $(($2 / 1024 + MIN_FREE_KB)) ]; then
  cat >/dev/null
  echo "its disk is almost full" >&2
  exit 1
fi
trap 'rm -f "$1.part"' EXIT
cat >"$1.part"
if [ "$(wc -c <"$1.part")" -ne "$2" ]; then
  echo "the copy was cut short" >&2
  exit 1
fi
sync "$1.part"
mv -f "$1.part" "$1"
printf '%s\n' state-*.davit | sort -r | tail -n "+$((STATE_BACKUP_LIMIT + 1))" | while read -r old; do rm -f "$old"; done
