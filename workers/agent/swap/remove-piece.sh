#!/bin/sh
# Removes one piece of swap, or what there is of it. src/ssh/host-files/remove.sh does the same without the agent.
# Arguments: the folder, the piece's name.
set -eu
if grep -qsx "$2" /sys/block/dm-*/dm/name; then
  # This fails for a piece that was never turned on. One that stays on cannot be removed below.
  swapoff "/dev/$(dmsetup info --columns --noheadings --options blkdevname "$2")" || true
  dmsetup remove --retry "$2"
fi
for loop in $(losetup --noheadings --output NAME --associated "$1/$2"); do losetup --detach "$loop"; done
rm -f "$1/$2"
rmdir "$1" 2>/dev/null || true
