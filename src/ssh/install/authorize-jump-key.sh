#!/bin/sh
# Appends the line "$2" to the user's authorized_keys. If the file already has the key "$1", prints "there" instead.

set -eu
umask 077
file=~/.ssh/authorized_keys
mkdir -p ~/.ssh
touch "$file"
if grep -qF "$1" "$file"; then
  echo there
  exit
fi
# The last line may lack its line break.
[ -z "$(tail -c 1 "$file")" ] || echo >>"$file"
printf '%s\n' "$2" >>"$file"
sync "$file" ~/.ssh
