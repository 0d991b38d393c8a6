#!/bin/sh
# Prints the path of the coordinator's socket: the user's own, or else "$1". Prints nothing if neither exists.

for socket in "${XDG_DATA_HOME:-$HOME/.local/share}/davit/davit.sock" "$1"; do
  if [ -S "$socket" ]; then
    echo "$socket"
    exit
  fi
done
