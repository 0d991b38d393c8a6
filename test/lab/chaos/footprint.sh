# Prints a line for a systemd unit that runs: its main process, the start of that process, its own memory in KiB, its
# open files, and the KiB in its data folder. Prints nothing while the unit has no process.
footprint() {
  local unit=$1 folder=$2 pid started memory disk files
  pid=$(systemctl show --property MainPID --value "$unit")
  started=$(cut -d ' ' -f 22 "/proc/$pid/stat") || return 0
  memory=$(awk '$1 == "RssAnon:" { print $2 }' "/proc/$pid/status")
  files=("/proc/$pid/fd/"*)
  # Not -x: on overlayfs, files are on another device than their folders.
  disk=$(du -sk "$folder/" | cut -f 1)
  echo "$unit $pid-$started $memory ${#files[@]} $disk"
}
