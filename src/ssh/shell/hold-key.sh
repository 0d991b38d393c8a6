#!/bin/sh
# Lets the public key "$1" log in as this user, prints a line, and removes the key when standard input ends. The key
# also expires, because the host may lose power before that.

set -eu
umask 077
file=$HOME/.ssh/authorized_keys
expiry=$(date -d '2 hours' +%Y%m%d%H%M)
mkdir -p "$HOME/.ssh"
trap 'sed -i --follow-symlinks "\\#$1#d" "$file"' EXIT
trap exit HUP PIPE TERM
[ ! -s "$file" ] || [ -z "$(tail -c 1 "$file")" ] || echo >>"$file"
echo "expiry-time=\"$expiry\" $1" >>"$file"
echo added
cat >/dev/null
