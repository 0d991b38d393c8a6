#!/bin/sh
# Replaces the binary "$1" with a hard link to the first of the other arguments that has the same content, and then
# prints "linked". If there is none, or it is on another file system, "$1" stays as it is.

set -eu
export LC_ALL=C PATH="$PATH:/usr/sbin:/sbin"
binary=$1
shift
link=$binary.$$.link
trap 'rm -f "$link"' EXIT
rm -f "$binary".*.link

# Both names get one owner and one mode. Nobody else may change the file, and the agent's SSH user must run it.
is_own_program() { [ "$(stat -c '%A %u' "$1")" = "-rwxr-xr-x $(id -u)" ]; }

# They would also get one SELinux label, but the policy gives the two paths different ones.
if selinuxenabled 2>/dev/null; then exit 0; fi
is_own_program "$binary" || exit 0
inode=$(stat -c %i "$binary")
for other in "$@"; do
  # The link is checked, because the other path could be replaced after a check.
  ln -fPT "$other" "$link" 2>/dev/null || continue
  [ "$(stat -c %i "$link")" != "$inode" ] || exit 0
  if is_own_program "$link" && nice cmp -s "$link" "$binary"; then
    sync "$link"
    # An upgrade may have installed another build during the comparison.
    [ "$(stat -c %i "$binary")" = "$inode" ] || exit 0
    mv -fT "$link" "$binary"
    echo linked
    sync "${binary%/*}"
    exit 0
  fi
done
