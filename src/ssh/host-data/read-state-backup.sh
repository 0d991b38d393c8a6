#!/bin/sh
# Prints the newest state backup in the folder "$1" as base64. Exits with 3 if there is none.

set -eu
cd "$1" 2>/dev/null || exit 3
newest=$(printf '%s\n' state-*.davit | sort | tail -n 1)
[ -e "$newest" ] || exit 3
base64 "$newest"
