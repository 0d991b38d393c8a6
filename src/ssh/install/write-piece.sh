#!/bin/sh
# Decompresses standard input into the file "$1", as piece number "$2". "$3" is the size of a piece.
# The file is opened only when the whole piece has arrived. After a cut this script may wait for hours, and a binary
# that is open for writing cannot run.

set -eu
piece=$(mktemp)
exec 3>"$piece"
exec 4<"$piece"
rm "$piece"
gzip -dc >&3
dd of="$1" bs="$3" seek="$2" conv=notrunc,nocreat status=none <&4
