#!/bin/sh
# Mounts copies over the files of a volume. Start it in a mount namespace of its own. It prints its process ID, and then
# keeps the namespace alive until its input ends.
# Arguments: the volume's folder, a folder in which its files stay visible, and the table of mounts.
set -e
mount -n --rbind "$1" "$2"
mount -n --no-canonicalize --all --fstab "$3"
echo $$
exec cat
