#!/bin/sh
# Prints the path of the coordinator's socket: "$2" if given, or else the user's own or "$1". Prints nothing if there is
# none. If the user may not open it, prints "denied" and runs the command in the other arguments.

for socket in "${2:-${XDG_DATA_HOME:-$HOME/.local/share}/davit/davit.sock}" "${2:-$1}"; do
  if [ -S "$socket" ] && [ -w "$socket" ]; then
    echo "$socket"
    exit
  fi
done
folder=$(dirname "$socket")
if [ -S "$socket" ] || { [ -d "$folder" ] && [ ! -x "$folder" ]; }; then
  echo denied
  shift 2
  exec "$@"
fi
