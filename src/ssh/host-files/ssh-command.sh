#!/bin/sh
# sshd runs this script in place of any command that the cluster's key requests. It opens streams to the agent (for an
# sshd that forbids socket forwarding), or starts the removal of davit and prints its log. It refuses everything else.
# Variables: AGENT_BINARY, REMOVAL_FIFO, REMOVAL_LOG.

request_removal() {
  if [ ! -p "$REMOVAL_FIFO" ]; then
    echo "no removal unit here"
    exit 1
  fi
  echo "$1" >"$REMOVAL_FIFO"
  # The unit first empties the log of an earlier attempt. Its last line starts with "davit: ".
  sleep 1
  polls=0
  until grep -qs '^davit: ' "$REMOVAL_LOG" || [ "$polls" -ge 600 ]; do
    sleep 0.2
    polls=$((polls + 1))
  done
  cat "$REMOVAL_LOG"
}

case ${SSH_ORIGINAL_COMMAND:-} in
  "$AGENT_BINARY agent dial control") exec "$AGENT_BINARY" agent dial control ;;
  "$AGENT_BINARY agent dial http") exec "$AGENT_BINARY" agent dial http ;;
  "$AGENT_BINARY agent dial member") exec "$AGENT_BINARY" agent dial member ;;
  "davit remove keep-volumes") request_removal keep-volumes ;;
  "davit remove with-volumes") request_removal with-volumes ;;
  *)
    echo "this key opens streams to the agent only" >&2
    exit 126
    ;;
esac
