#!/bin/bash
# Kills the tasks with `on_lease_lost: stop` whose deadline has passed, and keeps their cgroups frozen. It needs neither
# the agent nor Docker. The loop uses only builtins and files in memory, so it also works while the disk hangs or no
# process can be started. units.ts describes the files.
# "$1": the agent's folder on tmpfs.
# "$2": the folder that holds the tasks' cgroups.
# "$3": watch; or sleep and wake, before and after the host sleeps.

set -u
shopt -s nullglob globstar
export LC_ALL=C
folder=$1
slice=$2
declare -A deadlines

read_clock() {
  local uptime
  read -r uptime _ </proc/uptime
  now_ms=$((10#${uptime/./}0))
}

# A line that cannot be read gives no deadline. While the host goes to sleep, no task has one.
read_deadlines() {
  local task deadline_ms
  deadlines=()
  [[ -r $folder/fence-deadlines && ! -e $folder/fence-sleeping ]] || return 0
  while read -r task deadline_ms; do
    if [[ $task =~ ^[0-9a-z]+$ && $deadline_ms =~ ^[1-9][0-9]{0,14}$ ]]; then deadlines[$task]=$deadline_ms; fi
  done <"$folder/fence-deadlines"
}

# "$2" is the value for cgroup v2, "$3" that for cgroup v1.
set_frozen() {
  if [[ -e $1/cgroup.freeze ]]; then echo "$2" >"$1/cgroup.freeze"; else echo "$3" >"$1/freezer.state"; fi
}

# With cgroup v1 a frozen process dies only when it thaws. Moving it out thaws it alone, so that the cgroup is never
# open for a container that Docker starts late.
kill_processes() {
  local cgroup=$1 task=${1##*_} list pid is_first_kill='' events=''
  task=${task%.slice}
  if [[ -e $cgroup/cgroup.events ]]; then read -r events <"$cgroup/cgroup.events"; fi
  [[ $events != "populated 0" ]] || return 0
  for list in "$cgroup"/**/cgroup.procs; do
    while read -r pid; do
      # A process of another PID namespace is listed as 0.
      ((pid > 0)) || continue
      # The agent must find this file when it sees the container's exit.
      [[ -e $folder/fence-killed-$task ]] || { : >"$folder/fence-killed-$task" && is_first_kill=1; }
      kill -KILL "$pid"
      [[ -e $cgroup/cgroup.freeze ]] || echo "$pid" >"${slice%/*}/cgroup.procs"
    done <"$list"
  done 2>/dev/null
  if [[ $is_first_kill && $task != test ]]; then
    echo "killed task $task: its lease has expired, or the host goes to sleep"
  fi
}

# The agent writes a deadline before it creates the cgroup, so the cgroups are listed first. All are frozen before any
# process is killed, because killing many takes time.
check_cgroups() {
  local cgroups=("$slice"/system-davit_?*.slice) expired=() cgroup task
  read_clock
  ((${#cgroups[@]} > 0)) || return 0
  read_deadlines
  for cgroup in "${cgroups[@]}"; do
    task=${cgroup##*_}
    if ((${deadlines[${task%.slice}]:-0} > now_ms)); then
      set_frozen "$cgroup" 0 THAWED
    else
      set_frozen "$cgroup" 1 FROZEN
      expired+=("$cgroup")
    fi
  done 2>/dev/null
  for cgroup in "${expired[@]}"; do kill_processes "$cgroup"; done
}

case $3 in
  watch)
    # Nothing is written to this pipe, so reading from it waits without a sleep process.
    exec {pause}<> <(:)
    while [[ -d $folder ]]; do
      check_cgroups
      # The file is overwritten in place: the agent never finds it empty, and a full tmpfs does not matter.
      printf '%015d\n' "$now_ms" 1<>"$folder/fence-checked"
      read -r -t 0.25 -u "$pause" _
    done
    # The uninstaller of an earlier davit has deleted the folder, and with it all deadlines.
    check_cgroups
    ;;
  sleep)
    : >"$folder/fence-sleeping"
    check_cgroups
    ;;
  wake) rm -f "$folder/fence-sleeping" ;;
esac
