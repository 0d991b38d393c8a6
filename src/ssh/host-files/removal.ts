// Defines the scripts and systemd units that uninstall davit from a host. The removal script is installed when the host
// joins the cluster. systemd runs the script as root when the user `davit` writes to a FIFO. `davit node rm` therefore
// needs only the cluster's key, not `sudo` or the user's key, and works even if the agent is down.

import { STATE_BACKUPS_FOLDER } from "#core/model/cluster/state-backup.ts";
import { TUNNEL_PORT } from "#core/model/records.ts";
import { IMAGE_VOLUME_PREFIX } from "#core/model/services/mounts.ts";
import {
  AGENT_BINARY,
  AGENT_DIR,
  CONFIG_DIR,
  DOCKER_DROP_IN_FILE,
  EARLIER_CLUSTERS_DIR,
  IPTABLES_SCRIPT_FILE,
  IPTABLES_UNIT_NAME,
  ISSUERS_FILE,
  NEEDRESTART_CONFIG_FILE,
  NEEDRESTART_INGRESS_FILE,
  NODE_FILE,
  PRIORITY_DROP_IN_NAME,
  RUNTIME_DIR,
  SESSION_DROP_IN_FILE,
  STATE_DIR,
  AGENT_UNIT_NAME,
  UNIT_FILE,
  SSH_USER,
  USER_HOME,
  FIREWALL_RULE_NAME,
} from "../base/paths.ts";
import { withVariables } from "../base/script.ts";
import removeScript from "./remove.sh" with { type: "text" };

export const REMOVAL_SCRIPT_FILE = `${AGENT_DIR}/remove`;
export const REMOVAL_SERVICE_NAME = "davit-remove.service";
export const REMOVAL_SERVICE_FILE = `/etc/systemd/system/${REMOVAL_SERVICE_NAME}`;
export const REMOVAL_SOCKET_FILE = "/etc/systemd/system/davit-remove.socket";
export const REMOVAL_FIFO = "/run/davit-remove.fifo";
export const REMOVAL_LOG = "/run/davit-remove.log";

/** Whether uninstalling keeps or deletes the volumes. */
export type RemovalMode = "keep-volumes" | "with-volumes";

/** The prefix of the log line that lists the deleted volumes. */
export const REMOVED_VOLUMES_PREFIX = "removed the volumes:";
/** The last line of the log is one of these two: success or failure. */
export const REMOVAL_SUCCESS_LINE = "davit: removed";
export const REMOVAL_FAILURE_LINE = "davit: not removed";

export const REMOVAL_SCRIPT = withVariables(removeScript, {
  DAVIT_USER: SSH_USER,
  AGENT_BINARY,
  AGENT_DIR,
  CONFIG_DIR,
  DOCKER_DROP_IN_FILE,
  EARLIER_CLUSTERS_DIR,
  FIREWALL_NAME: FIREWALL_RULE_NAME,
  IMAGE_VOLUME_PREFIX,
  IPTABLES_SCRIPT_FILE,
  IPTABLES_UNIT_NAME,
  ISSUERS_FILE,
  NEEDRESTART_CONFIG_FILE,
  NEEDRESTART_INGRESS_FILE,
  NODE_FILE,
  PRIORITY_FILE: PRIORITY_DROP_IN_NAME,
  REMOVAL_FAILURE_LINE,
  REMOVAL_LOG,
  REMOVAL_SERVICE_FILE,
  REMOVAL_SOCKET_FILE,
  REMOVAL_SUCCESS_LINE,
  REMOVED_VOLUMES_PREFIX,
  RUNTIME_DIR,
  SESSIONS_FILE: SESSION_DROP_IN_FILE,
  STATE_BACKUPS_DIR: `${STATE_DIR}/${STATE_BACKUPS_FOLDER}`,
  STATE_DIR,
  TUNNEL_PORT,
  UNIT: AGENT_UNIT_NAME,
  UNIT_FILE,
  USER_HOME,
});

export const REMOVAL_SOCKET_UNIT = `[Unit]
Description=Request to take davit away from this host

[Socket]
ListenFIFO=${REMOVAL_FIFO}
SocketUser=root
SocketGroup=${SSH_USER}
SocketMode=0660
RemoveOnStop=yes
ExecStartPre=-/bin/rm -f ${REMOVAL_FIFO}

[Install]
WantedBy=sockets.target
`;

export const REMOVAL_SERVICE_UNIT = `[Unit]
Description=Take davit away from this host

[Service]
Type=oneshot
KillMode=process
StandardOutput=truncate:${REMOVAL_LOG}
StandardError=inherit
ExecStart=/bin/sh -c 'read -r mode <&3 && exec ${REMOVAL_SCRIPT_FILE} "$mode"'
`;
