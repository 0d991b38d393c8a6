#!/bin/bash
# Kills what is left of a program, and removes its units and limits from systemd. It can run again at any time.
# Arguments: the program's folder, its unit and its slice.

folder=$1 unit=$2 slice=$3

systemctl kill --signal=KILL "$slice" 2>/dev/null
systemctl stop "$slice" || exit
systemctl reset-failed "$unit" 2>/dev/null
rm -rf "/run/systemd/system.control/$slice.d"
# The cleanup has succeeded even if a full disk prevents writing this marker file.
touch "$folder/ended" || true
