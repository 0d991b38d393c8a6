#!/bin/sh
# Prints three lines about davit.service on this machine: the hash and the version of the running binary, which are empty
# if it does not run, and "package" if the file "$1" of the Debian package exists.

set -u
exe=/proc/$(systemctl show --value -p MainPID davit.service)/exe
printf '%s\n' "$(sha256sum "$exe" 2>/dev/null | cut -c1-64)" "$("$exe" --version 2>/dev/null)"
[ ! -e "$1" ] || echo package
