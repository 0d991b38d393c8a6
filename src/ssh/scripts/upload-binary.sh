#!/bin/sh
# Installs the compressed binary from standard input, and keeps the old one as PATH.previous.
# "$1": the path. "$2": the expected hash. "$3": the argument for a test run, or empty to skip it.

set -eu
fail() {
  echo "$1" >&2
  exit 1
}
mkdir -p "$(dirname "$1")"
new=$1.$$.part
trap 'rm -f "$new"' EXIT
rm -f "$1".*.part
nice gzip -dc >"$new"
[ "$(nice sha256sum "$new" | cut -c1-64)" = "$2" ] || fail "the hash differs after the upload"
chmod 0755 "$new"
if [ -n "$3" ]; then "$new" "$3" >/dev/null || fail "the new binary does not run on this host"; fi
sync "$new"
if [ -e "$1" ]; then ln -f "$1" "$1.previous"; fi
mv -f "$new" "$1"
if command -v restorecon >/dev/null; then restorecon "$1"; fi
trap - EXIT
