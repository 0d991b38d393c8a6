#!/bin/sh
# Runs ssh for restic, which opens a connection for each command. `ufw limit ssh` refuses the sixth one in 30 s, and
# counts refused ones too. So if a server refuses that has answered a moment ago, this waits and tries once more.
# Arguments: a file whose time says when the server last answered, then ssh and its arguments.
answered=$1
shift
exec 3>&1
errors=$("$@" 2>&1 >&3)
code=$?
case $code:$errors in
  255:*"connect to host"*"Connection refused"*)
    if [ -n "$(find "$answered" -mmin -1 2>/dev/null)" ]; then
      sleep 31
      errors=$("$@" 2>&1 >&3)
      code=$?
    fi
    ;;
esac
# The exit code does not tell, because some servers end a good session without one.
case $errors in
  *"connect to host"*) ;;
  *) touch "$answered" ;;
esac
[ -z "$errors" ] || printf '%s\n' "$errors" >&2
exit "$code"
