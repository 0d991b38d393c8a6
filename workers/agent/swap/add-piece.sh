#!/bin/sh
# Adds one piece of encrypted swap: a file, a loop device on it, and dm-crypt on that. The key exists only in this shell
# and then in the kernel. remove-piece.sh cleans up after a failure at any step.
# Arguments: the folder, the piece's name, its size in bytes.
set -eu
file=$1/$2
mkdir -p "$1"
# All blocks are allocated now, so that a full disk cannot fail a write later.
fallocate --length "$3" "$file"
# Without direct I/O, each page would need another page of memory on its way out.
loop=$(losetup --find --show --direct-io=on --sector-size 4096 "$file")
if [ "$(cat "/sys/block/${loop#/dev/}/loop/dio")" != 1 ]; then
  echo "the file system of $1 has no direct I/O" >&2
  exit 1
fi
key=$(od -An -v -tx1 -N64 /dev/urandom | tr -d ' \n')
# The kernel's workers would encrypt at their own priority. Without them (Linux 5.9), the writer does it at its low one.
options="2 sector_size:4096 no_write_workqueue"
# echo is part of the shell, so no command line has the key.
echo "0 $(($3 / 512)) crypt aes-xts-plain64 $key 0 $loop 0 $options" | dmsetup create --noudevsync "$2"
# Containers that start can keep udev busy for long, so nothing waits for its link in /dev/mapper.
device=/dev/$(dmsetup info --columns --noheadings --options blkdevname "$2")
# The loop device is in use, so the kernel detaches it only together with the device on it.
losetup --detach "$loop"
mkswap "$device"
swapon "$device"
