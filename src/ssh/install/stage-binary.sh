#!/bin/sh
# Prepares PATH.staged, in which a new binary is put together piece by piece, and prints the hash of each piece. It
# starts as a copy of the installed binary, so pieces that two versions share need not be sent.
# "$1": the path of the installed binary. "$2": the size of the new one. "$3": the size of a piece.

set -eu
staged=$1.staged
[ -e "$staged" ] || nice cp "$1" "$staged"
truncate -s "$2" "$staged"
piece=0
while [ $((piece * $3)) -lt "$2" ]; do
  dd if="$staged" bs="$3" skip="$piece" count=1 status=none | nice sha256sum | cut -c1-16
  piece=$((piece + 1))
done
