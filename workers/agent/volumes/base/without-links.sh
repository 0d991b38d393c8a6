#!/bin/sh
# Runs a program for which the kernel follows no symbolic link and opens no device in a folder. Start it in a mount
# namespace of its own. The folder becomes a mount point, so the program cannot replace it either.
# Arguments: the folder, the program and its arguments.
set -e
mount -n --rbind "$1" "$1"
mount -n -o remount,bind,nosymfollow,nodev "$1"
# The working directory may still be the one beneath the new mount.
cd "$PWD"
shift
exec "$@"
