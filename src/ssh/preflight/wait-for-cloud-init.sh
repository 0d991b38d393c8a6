#!/bin/sh
# Waits until cloud-init has finished, and prints a line every two seconds. $1 is its folder in /run. It writes
# status.json when a stage starts, and result.json at its end. A stage that has run for $2 minutes may never end.

while [ ! -e "$1/result.json" ] && [ -n "$(find -L "$1/status.json" -mmin "-$2" 2>/dev/null)" ]; do
  echo waiting || exit
  sleep 2
done
