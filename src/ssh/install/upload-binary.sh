#!/bin/sh
# Installs the compressed binary from standard input, and keeps the old one as PATH.previous.
# "$1": the path. "$2": the expected hash. "$3": the argument for a test run, or empty to skip it.
# "$4", if given: an uncompressed file to install instead of standard input. PATH.staged is moved, not copied.
# Exits with 3 if the test run fails.

set -eu
umask 022
mkdir -p "$(dirname "$1")"
new=$1.$$.part
trap 'rm -f "$new"' EXIT
rm -f "$1".*.part
case ${4:-} in
  "") nice gzip -dc >"$new" ;;
  "$1.staged") mv "$4" "$new" ;;
  *) nice cat "$4" >"$new" ;;
esac
if [ "$(nice sha256sum "$new" | cut -c1-64)" != "$2" ]; then
  echo "the hash differs after the upload" >&2
  exit 1
fi
chmod 0755 "$new"
if [ -n "$3" ] && ! "$new" "$3" >/dev/null; then
  echo "the new binary does not run on this host" >&2
  exit 3
fi
sync "$new"
if [ -e "$1" ]; then ln -f "$1" "$1.previous"; fi
mv -f "$new" "$1"
sync "$(dirname "$1")"
if command -v restorecon >/dev/null; then restorecon "$1"; fi
trap - EXIT
