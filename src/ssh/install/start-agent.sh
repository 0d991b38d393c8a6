#!/bin/sh
# Enables the agent's unit and runs "$1" on it: start or restart. If the new agent does not start, restores the
# previous binary. Write variables without braces here: under systemd-run, systemd would replace them.
# Variables: AGENT_BINARY, UNIT.

systemctl daemon-reload && systemctl enable --quiet --no-reload "$UNIT" davit-remove.socket || exit 1
sync /etc/systemd/system/multi-user.target.wants /etc/systemd/system/sockets.target.wants
systemctl "$1" davit-remove.socket
if systemctl "$1" "$UNIT"; then
  rm -f "$AGENT_BINARY.previous"
  exit 0
fi
[ -e "$AGENT_BINARY.previous" ] || exit 1
mv -f "$AGENT_BINARY.previous" "$AGENT_BINARY"
systemctl restart "$UNIT"
echo "the new agent did not start, so the one before it runs again" >&2
exit 1
