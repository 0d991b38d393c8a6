// Defines the scripts and systemd units that uninstall davit from a host. The join installs the removal script, and
// systemd runs it as root when the user `davit` writes to a FIFO. `davit node rm` therefore needs only the cluster's
// key, not sudo or the user's key, and works even if the agent is down.

import {
  AGENT_BINARY,
  AGENT_DIR,
  CONFIG_DIR,
  ISSUERS_FILE,
  NODE_FILE,
  PRIORITY_FILE,
  RUNTIME_DIR,
  SESSIONS_FILE,
  STATE_DIR,
  UNIT,
  UNIT_FILE,
  USER,
  USER_HOME,
} from "../paths.ts";
import { REMOVE_FIREWALL_RULES_SCRIPT } from "./host-firewall.ts";

export const REMOVAL_PROGRAM = `${AGENT_DIR}/remove`;
export const REMOVAL_SERVICE_FILE = "/etc/systemd/system/davit-remove.service";
export const REMOVAL_SOCKET_FILE = "/etc/systemd/system/davit-remove.socket";
const FIFO = "/run/davit-remove.fifo";
const LOG = "/run/davit-remove.log";

/** Whether uninstalling keeps or deletes the volumes. */
export type RemovalMode = "keep-volumes" | "with-volumes";
export const REMOVAL_MODES: readonly RemovalMode[] = ["keep-volumes", "with-volumes"];

/** The prefix of the log line that lists the deleted volumes. */
export const REMOVED_VOLUMES_PREFIX = "removed the volumes:";
/** The last line of the log is one of these two: success or failure. */
export const REMOVAL_SUCCESS_LINE = "davit: removed";
export const REMOVAL_FAILURE_LINE = "davit: not removed";

const SCRIPT_PREAMBLE = `set -u
export LC_ALL=C PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"
trap '' HUP PIPE
failed=
try() { "$@" >/dev/null || { failed=1; echo "could not run: $*"; }; }
cluster=$(sed -n 's/.*"clusterId" *: *"\\([0-9a-z]*\\)".*/\\1/p' ${NODE_FILE} 2>/dev/null)`;

/** Stops the agent and removes the containers, firewall rules and network. "$1": keep-volumes or with-volumes. */
const TEARDOWN_SCRIPT = `if [ -e ${UNIT_FILE} ]; then
  try systemctl disable --quiet --now ${UNIT}
  echo "stopped the agent"
fi
if command -v docker >/dev/null && docker version >/dev/null 2>&1 && [ -n "$cluster" ]; then
  containers=$(docker ps -aq --filter "label=davit.cluster=$cluster")
  if [ -n "$containers" ]; then
    docker stop -t 10 $containers >/dev/null 2>&1
    try docker rm -f -v $containers
    echo "removed $(echo "$containers" | wc -l) containers"
  fi
  if docker network inspect davit0 >/dev/null 2>&1; then try docker network rm davit0; echo "removed the network davit0"; fi
  volumes=$(docker volume ls -q --filter "label=davit.cluster=$cluster")
  if [ -n "$volumes" ]; then
    if [ "$1" = with-volumes ]; then if docker volume rm $volumes >/dev/null; then echo "${REMOVED_VOLUMES_PREFIX}" $volumes; else failed=1; echo "could not remove the volumes:" $volumes; fi
    else echo "kept the volumes:" $volumes; fi
  fi
elif [ -n "$cluster" ] && command -v dockerd >/dev/null; then
  failed=1; echo "Docker does not answer: containers of davit may be left"
fi
${REMOVE_FIREWALL_RULES_SCRIPT}
# after the containers: until they are gone, the rules keep them apart
if [ -x ${AGENT_BINARY} ]; then
  if ${AGENT_BINARY} agent network-remove; then echo "removed davit's network from the host"
  else failed=1; fi
fi
if [ -n "$failed" ]; then echo "${REMOVAL_FAILURE_LINE}"; exit 1; fi`;

/**
 * Removes everything that the join installed. It is idempotent, so running it again completes an interrupted removal.
 */
export const REMOVAL_SCRIPT = `#!/bin/sh
# Takes davit away from this host. "$1": keep-volumes or with-volumes. Docker stays.
${SCRIPT_PREAMBLE}
${TEARDOWN_SCRIPT}
rm -rf ${UNIT_FILE} ${SESSIONS_FILE} ${STATE_DIR} ${RUNTIME_DIR} ${CONFIG_DIR} /run/davit-bootstrap
rmdir ${SESSIONS_FILE.slice(0, SESSIONS_FILE.lastIndexOf("/"))} 2>/dev/null
for file in /etc/systemd/system/*.d/${PRIORITY_FILE}; do rm -f "$file"; rmdir "\${file%/*}" 2>/dev/null; done
echo "removed ${UNIT}, ${CONFIG_DIR}, ${STATE_DIR} and ${RUNTIME_DIR}"
rm -rf ${USER_HOME}
userdel -f ${USER} 2>/dev/null
groupdel ${USER} 2>/dev/null
echo "removed the user ${USER} and the cluster's key"
rm -rf ${AGENT_DIR} ${REMOVAL_SERVICE_FILE} ${REMOVAL_SOCKET_FILE} /etc/systemd/system/sockets.target.wants/davit-remove.socket
systemctl stop --quiet davit-remove.socket 2>/dev/null
systemctl daemon-reload
systemd-run --quiet --collect --on-active=10 rm -f ${LOG}
echo "Docker stays"
echo "${REMOVAL_SUCCESS_LINE}"
`;

/**
 * Runs as root during a join. Removes the leftovers of an earlier membership, but keeps the agent binary. "$2" is "own"
 * if the host belonged to this cluster, otherwise "foreign". With "own", node.json is kept until the join overwrites
 * it, so that a retry after an interrupted join still finds the previous node ID.
 */
export const LEFTOVERS_SCRIPT = `${SCRIPT_PREAMBLE}
if command -v docker >/dev/null && ! docker version >/dev/null 2>&1; then systemctl start docker 2>/dev/null; fi
${TEARDOWN_SCRIPT}
rm -rf ${STATE_DIR} ${RUNTIME_DIR} ${CONFIG_DIR}/*.key ${ISSUERS_FILE}
if [ "$2" = foreign ]; then rm -f ${NODE_FILE}; fi
`;

export const REMOVAL_SOCKET_UNIT = `[Unit]
Description=Request to take davit away from this host

[Socket]
ListenFIFO=${FIFO}
SocketUser=root
SocketGroup=${USER}
SocketMode=0660
RemoveOnStop=yes
ExecStartPre=-/bin/rm -f ${FIFO}

[Install]
WantedBy=sockets.target
`;

export const REMOVAL_SERVICE_UNIT = `[Unit]
Description=Take davit away from this host

[Service]
Type=oneshot
KillMode=process
StandardOutput=truncate:${LOG}
StandardError=inherit
ExecStart=/bin/sh -c 'read -r mode <&3 && exec ${REMOVAL_PROGRAM} "$mode"'
`;

/**
 * Returns the two commands of an uninstall. The coordinator requests `argv`, and sshd runs `forcedCommand` instead.
 * That command waits until the removal ends and prints its log.
 */
export function removalRequest(mode: RemovalMode): {
  readonly argv: readonly string[];
  readonly forcedCommand: string;
} {
  const waitForLog = `n=0; sleep 1; until grep -qs '^davit: ' ${LOG} || [ $n -ge 600 ]; do sleep 0.2; n=$((n + 1)); done; cat ${LOG}`;
  return {
    argv: ["davit", "remove", mode],
    forcedCommand: `[ -p ${FIFO} ] || { echo no removal unit here; exit 1; }; echo ${mode} > ${FIFO}; ${waitForLog}`,
  };
}
