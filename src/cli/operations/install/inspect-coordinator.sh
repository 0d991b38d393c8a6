#!/bin/sh
# Prints facts about the coordinator on this machine, one "name value" per line. The coordinator is the process that
# holds the lock of the data directory. "$1": the path of its socket, or empty.
# Variables: DATA_DIR and OPTIONS_FILE of an installed coordinator.

set -u
export LC_ALL=C PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"
hash_of() { [ -e "$1" ] && sha256sum "$1" | cut -c1-64; }

if [ -n "$1" ]; then
  set -- "$(dirname "$1")"
else
  set -- "${XDG_DATA_HOME:-$HOME/.local/share}/davit" "$DATA_DIR"
fi
for dir in "$@"; do
  pid=$(cat "$dir/lock" 2>/dev/null) || continue
  tr '\0' ' ' <"/proc/$pid/cmdline" 2>/dev/null | grep -q ' up ' && break
  pid=
done

unit='' exe='' running=''
if [ -n "$pid" ]; then
  unit=$(sed -n 's|^.*/system\.slice/\([^/]*\.service\).*$|\1|p' "/proc/$pid/cgroup" | head -n 1)
  exe=/proc/$pid/exe
  echo "command $(tr '\0' ' ' <"/proc/$pid/cmdline")"
elif systemctl cat davit.service >/dev/null 2>&1; then
  unit=davit.service
fi

if [ -n "$unit" ]; then
  start=$(systemctl show -p ExecStart "$unit")
  binary=$(readlink -f "$(echo "$start" | sed -n 's/^ExecStart={ path=\([^ ;]*\) .*/\1/p')")
  if [ -z "$pid" ]; then
    dir=$(printf '%s\n' "$(cat "$OPTIONS_FILE" 2>/dev/null)" "$start" |
      sed -n 's/.*[ "]--data-dir[ =]\([^ ;"]*\).*/\1/p' | tail -n 1)
    dir=${dir:-$DATA_DIR}
  fi
  echo "unit $unit"
  echo "binary $binary"
  installed=$(hash_of "$binary")
  # shellcheck disable=SC3013 # dash and bash have -ef
  [ "$binary" -ef "$exe" ] && running=$installed
  echo "installed $installed"
  [ -e "$binary.previous" ] && ! cmp -s "$binary.previous" "$binary" && echo "previous yes"
  [ ! -e "$binary.previous" ] || timeout 60 "$binary.previous" --version 2>/dev/null |
    grep -Eq '^(davit )?[0-9]+\.[0-9]+\.[0-9]' || echo "previousIsBroken yes"
  [ ! -e "$(dirname "$binary")/davit-linux-x64" ] || echo "x64 yes"
  echo "installedFormats $("$binary" up --print-formats 2>/dev/null)"
  echo "previousFormats $("$binary.previous" up --print-formats 2>/dev/null)"
  echo "package $(dpkg-query -S "$binary" 2>/dev/null | cut -d: -f1)"
  echo "free $(df -Pk "$(dirname "$binary")" | awk 'NR == 2 { print $4 }')"
fi
echo "running ${running:-$(hash_of "$exe")}"
echo "dataDir $dir"
echo "memberNode $(sed -n 's/.*"node":"\([^"]*\)".*/\1/p' "$dir/member.json" 2>/dev/null)"
echo "machine $(uname -m)"
