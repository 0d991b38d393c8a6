#!/bin/sh
# Runs the command "$@" in its own session, streams its output, and exits with its exit code. After a lost connection,
# an earlier run may still be active. In that case, the script waits for that run instead.

set -u
dir=/run/davit-bootstrap
[ -d "$dir" ] || mkdir -m 0700 "$dir"
if [ -f "$dir/pid" ] && kill -0 "$(cat "$dir/pid")" 2>/dev/null; then
  echo "davit: an earlier installation still runs: waiting for it"
else
  rm -f "$dir/code"
  # tail may start before the command does, and gives up if there is no log yet.
  : >"$dir/log"
  # shellcheck disable=SC2016 # the inner shell expands these
  setsid sh -c '"$@"; echo $? >"$0"' "$dir/code" "$@" >>"$dir/log" 2>&1 </dev/null &
  echo $! >"$dir/pid"
fi
tail -n +1 -s 0.1 -f --pid="$(cat "$dir/pid")" "$dir/log"
code=$(cat "$dir/code" 2>/dev/null || echo 1)
rm -rf "$dir"
exit "$code"
