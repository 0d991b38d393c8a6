// Defines the paths and names of davit's installation on a node. The bootstrap steps and the removal script share them.

export const AGENT_BINARY = "/usr/local/lib/davit/davit";
export const AGENT_DIR = "/usr/local/lib/davit";
export const CONFIG_DIR = "/etc/davit";
export const NODE_FILE = "/etc/davit/node.json";
export const ISSUERS_FILE = "/etc/davit/issuers.json";
export const ENGINE_MARKER = "/etc/davit/engine-installed-by-davit";
export const STATE_DIR = "/var/lib/davit";
/** The state backups of clusters from which the host was taken over. Like volumes, they outlast `davit node rm`. */
export const EARLIER_CLUSTERS_DIR = "/var/lib/davit-earlier-clusters";
export const RUNTIME_DIR = "/run/davit";
export const USER_HOME = "/var/lib/davit-ssh";
export const SSH_USER = "davit";
export const AGENT_UNIT_NAME = "davit-agent.service";
export const UNIT_FILE = `/etc/systemd/system/${AGENT_UNIT_NAME}`;
/**
 * A systemd drop-in for every login session. The name `session-` ends with a dash, so systemd applies the drop-in to
 * all scope units whose names start with `session-`.
 */
export const SESSION_DROP_IN_FILE = "/etc/systemd/system/session-.scope.d/davit.conf";
/**
 * The file name of the systemd drop-ins that give davit priority over containers. Drop-ins whose names sort later
 * override them.
 */
export const PRIORITY_DROP_IN_NAME = "10-davit-priority.conf";
export const DOCKER_DROP_IN_FILE = "/etc/systemd/system/docker.service.d/davit.conf";
export const STOP_CONTAINERS_FILE = `${AGENT_DIR}/stop-containers`;
export const NEEDRESTART_CONFIG_FILE = "/etc/needrestart/conf.d/davit.conf";
/** needrestart runs this script instead of restarting the unit of the same name. */
export const NEEDRESTART_INGRESS_FILE = "/etc/needrestart/restart.d/davit-ingress.service";
/** These two exist only on a host whose plain iptables rules refused input when it joined. */
export const IPTABLES_SCRIPT_FILE = `${AGENT_DIR}/open-iptables`;
export const IPTABLES_UNIT_NAME = "davit-iptables.service";
export const CONTROL_SOCKET = "/run/davit/control.sock";
/** The agent's HTTP socket for large transfers, such as logs, images and volume data. */
export const HTTP_SOCKET = "/run/davit/agent.sock";
/** The socket on which the primary coordinator and its standby serve each other. It exists only on their machines. */
export const PAIR_MEMBER_SOCKET = `${RUNTIME_DIR}-member.sock`;

/** The binary of the Debian package, which also ships the coordinator's unit. */
export const DEBIAN_BINARY_PATH = "/usr/lib/davit/davit";
/** The binary of a coordinator that `davit install` set up. */
export const INSTALLED_BINARY = "/usr/local/bin/davit";
/** Its path if INSTALLED_BINARY is a symbolic link. That belongs to another installer, usually npm. */
export const FALLBACK_BINARY = "/usr/local/lib/davit-coordinator/davit";
/** The data directory of a coordinator that `davit install` set up. */
export const INSTALLED_DATA_DIR = "/var/lib/davit-coordinator";
export const INSTALLED_SOCKET = `${INSTALLED_DATA_DIR}/davit.sock`;
/** The command that the CLI runs over SSH for an `ssh+token://` address, unless the SSH key has a forced command. */
export const RELAY_COMMAND = "davit relay";
/** The line that `davit relay` writes to standard error once it has connected to the API. */
export const RELAY_GREETING = "davit relay: connected";

/** The network interfaces that davit creates on a node. */
export const DAVIT_INTERFACES: ReadonlySet<string> = new Set(["davit0", "davit-wg", "davit-vx"]);

/**
 * The comment on davit's rules in ufw, and davit's service name in firewalld. Uninstalling finds the rules by this
 * name.
 */
export const FIREWALL_RULE_NAME = "davit-mesh";
