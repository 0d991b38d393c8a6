#!/bin/sh
# Runs under sudo. Prints the path of a new socket that leads to the socket "$1", and that only the user of sudo may
# open. Removes it when standard input ends. It needs only systemd, so it works with every version of the coordinator.

set -eu
folder=$(mktemp -d /run/davit-sudo.XXXXXX)
systemd-socket-activate --listen "$folder/davit.sock" /lib/systemd/systemd-socket-proxyd "$1" >/dev/null 2>&1 &
proxy=$!
trap 'rm -rf "$folder"; kill "$proxy"' EXIT
trap exit HUP PIPE TERM
until [ -S "$folder/davit.sock" ]; do
  kill -0 "$proxy"
  sleep 0.01
done
chown "$SUDO_UID" "$folder/davit.sock" "$folder"
echo "$folder/davit.sock"
cat >/dev/null
