#!/bin/sh
# Runs restic under a host name that no other node has. Start it in a UTS namespace of its own. restic removes a lock
# that has its own host name unless it finds that process, so two hosts called "ubuntu" would remove each other's.
# Arguments: the name, then the program and its arguments.
hostname "$1" 2>/dev/null || { printf %s "$1" >/proc/sys/kernel/hostname; } 2>/dev/null
shift
exec "$@"
