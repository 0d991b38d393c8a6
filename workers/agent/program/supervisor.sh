#!/bin/bash
# Runs a program's unit and ties it to its holder container, also while the agent is down. When the program exits, the
# holder gets the exit code. When the holder is stopped or dies, so does the program.
# Arguments: the program's folder, its unit, its slice and its stop signal.

folder=$1 unit=$2 slice=$3 signal=$4

forward_requests() {
  while read -r; do systemctl kill --kill-who=main --signal="$signal" "$unit"; done
  # The holder has died. The program may still be starting, so this repeats until the supervisor ends.
  while true; do
    systemctl kill --signal=KILL "$slice"
    sleep 1
  done
}

# Waits for the unit's end, and prints the exit code as Docker reports it: 128 plus the number for a signal.
# systemd-run returns early when D-Bus stops. systemctl does not need D-Bus.
exit_code() {
  local name value
  local -A state
  while true; do
    state=([ActiveState]=unknown [MainPID]=0)
    while IFS='=' read -r name value; do
      state[$name]=$value
    done < <(systemctl show --property=ActiveState,MainPID,ExecMainCode,ExecMainStatus "$unit")
    case ${state[ActiveState]} in inactive | failed) break ;; esac
    sleep 0.2
    [ "${state[MainPID]}" = 0 ] || tail --pid="${state[MainPID]}" --sleep-interval=0.2 --follow /dev/null
  done
  local status=${state[ExecMainStatus]}
  case ${state[ExecMainCode]} in
  1) echo "$status" ;;
  2 | 3) echo $((128 + status)) ;;
  *) echo 125 ;;
  esac
}

exec 3<"$folder/stop" 4>"$folder/exit"
forward_requests <&3 >/dev/null 2>&1 4>&- &
mapfile -d '' command <"$folder/command"
"${command[@]}" 3<&- 4>&-
code=$?
# Docker reports the holder's exit only when nothing has its output open.
exec >/dev/null 2>&1
# systemd-run also exits with these codes for signals and for its own failures.
case $code in 0 | 1 | 255) code=$(exit_code) ;; esac
if [ "$code" = 137 ] && grep -qs '^oom_kill [1-9]' \
  "/sys/fs/cgroup/system.slice/$slice/memory.events" "/sys/fs/cgroup/memory/system.slice/$slice/memory.oom_control"; then
  touch "$folder/out-of-memory"
fi
# A busy systemd needs many seconds for end.sh. The exit waits for that only if a command of exec is still running.
if compgen -G "$folder/davit-exec-*"; then
  bash "$folder/end.sh" "$folder" "$unit" "$slice"
  echo "$code" >&4
else
  : >"$folder/exited"
  echo "$code" >&4
  bash "$folder/end.sh" "$folder" "$unit" "$slice"
fi
