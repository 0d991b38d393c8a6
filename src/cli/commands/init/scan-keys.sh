#!/bin/sh
# Asks SSH servers for their host keys, all at once and with one connection each. $1 is the timeout in seconds. Each
# server follows as four arguments: a label, its host, its port and the key's type. Prints "LABEL TYPE KEY" for those
# that answer.

command -v ssh-keyscan >/dev/null || exit 127
timeout=$1
shift
while [ $# -ge 4 ]; do
  ssh-keyscan -T "$timeout" -p "$3" -t "$4" -- "$2" 2>/dev/null | awk -v label="$1" '!/^#/ { print label, $2, $3 }' &
  shift 4
done
wait
