#!/bin/sh
# Writes the files given on standard input, one per line: path, mode and base64 content. Prints "changed PATH" for each
# file that changed. If "$1" names the agent's binary, also prints "key JWK" with the agent's public key.

set -eu
umask 022
while read -r path mode text; do
  mkdir -p "${path%/*}"
  printf %s "$text" | base64 -d >"$path.part"
  if cmp -s "$path.part" "$path"; then
    rm -f "$path.part"
    continue
  fi
  chmod "$mode" "$path.part"
  sync "$path.part"
  mv -f "$path.part" "$path"
  sync "${path%/*}"
  echo "changed $path"
done

[ $# -gt 0 ] || exit 0
if ! output=$("$1" agent keygen); then
  echo "$output"
  exit 1
fi
echo "key $(printf %s "$output" | tr -d '\n')"
