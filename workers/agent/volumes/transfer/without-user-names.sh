#!/bin/sh
# Runs a program with empty user and group databases. Start it in a mount namespace of its own. Otherwise tar writes user
# names into ACLs despite --numeric-owner, and other hosts map these names to other IDs.
# Arguments: the program and its arguments.
set -e
mount -n --bind /dev/null /etc/passwd
mount -n --bind /dev/null /etc/group
exec "$@"
