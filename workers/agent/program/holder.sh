#!/bin/bash
# The only process of a program's holder container. It passes requests to stop to supervisor.sh, and exits with the
# program's exit code. Both files are named pipes. The container has no other programs, so this uses only builtins.

trap 'echo >&3' TERM
exec 3<>/stop 4</exit
while true; do
  read -r -u 4 code && exit "$code"
  # A status above 128 means that a signal interrupted the read. Otherwise the supervisor has died.
  [ $? -gt 128 ] || exit 137
done
