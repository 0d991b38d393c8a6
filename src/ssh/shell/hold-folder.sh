#!/bin/sh
# Creates the private folder "$1", prints its path, and removes it when standard input ends.

set -eu
mkdir -m 700 "$1"
trap 'rm -rf "$1"' EXIT
trap exit HUP PIPE TERM
echo "$1"
cat >/dev/null
