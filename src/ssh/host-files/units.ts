// Defines the agent's systemd unit, and the files that keep the host from interrupting davit: drop-ins for login
// sessions and Docker, and settings for needrestart.

import {
  AGENT_BINARY,
  RUNTIME_DIR,
  STATE_DIR,
  AGENT_UNIT_NAME,
  SSH_USER,
  STOP_CONTAINERS_FILE,
  AGENT_DIR,
} from "../base/paths.ts";

/**
 * The agent's systemd unit. `/run/davit` is kept when the agent restarts, because it stores the remaining lease time
 * (how long tasks may run without contact to the coordinator). Containers belong to Docker, so they outlive the unit.
 * systemd restarts a hung agent, with no limit on restarts. The OOM killer kills containers before it kills the agent.
 * Only the main process receives SIGTERM, because the agent still needs child processes to detect a host shutdown and
 * to move tasks away. The `Environment` settings turn off Bun's optimising JIT and make memory purges less frequent.
 * The agent is mostly idle, so the JIT and the purges would cost more than they save. For the same reason, the baseline JIT
 * compiles only code that has run thousands of times, such as that of a busy DNS server.
 */
export const AGENT_UNIT = `[Unit]
Description=davit agent
Documentation=man:systemd.service(5)
Wants=network-online.target docker.service
After=network-online.target docker.service
StartLimitIntervalSec=0

[Service]
Type=notify
# Under SELinux, a program outside a bin folder would stay in systemd's own domain. env makes it a normal service.
ExecStart=/usr/bin/env ${AGENT_BINARY} agent
SyslogIdentifier=davit
Group=${SSH_USER}
RuntimeDirectory=${RUNTIME_DIR.slice("/run/".length)}
RuntimeDirectoryMode=0750
RuntimeDirectoryPreserve=yes
StateDirectory=${STATE_DIR.slice("/var/lib/".length)}
StateDirectoryMode=0700
UMask=0077
Restart=always
RestartSec=1
WatchdogSec=30
TimeoutStartSec=60
TimeoutStopSec=15
KillMode=mixed
OOMScoreAdjust=-900
LimitNOFILE=65536
Environment=BUN_RUNTIME_TRANSPILER_CACHE_PATH=0
Environment=BUN_JSC_useDFGJIT=0 MIMALLOC_PURGE_HOLES_MIN_INTERVAL=5000
Environment=BUN_JSC_thresholdForJITAfterWarmUp=50000 BUN_JSC_thresholdForJITSoon=10000

[Install]
WantedBy=multi-user.target
`;

/**
 * Keeps login sessions open during a host shutdown until the agent has stopped. The coordinator's SSH connection runs
 * in such a session, and it is needed to move the node's tasks to other nodes.
 */
export const SESSIONS_DROP_IN = `# Written by davit.
[Unit]
Before=${AGENT_UNIT_NAME}
`;

export const DOCKER_DROP_IN = `# Written by davit.
[Service]
ExecStop=-/bin/sh ${STOP_CONTAINERS_FILE}
`;

/**
 * After an unattended upgrade of a library, Ubuntu's needrestart restarts every service that uses it. Only the agent and
 * the coordinator (davit.service) restart without harm to tasks.
 */
export const NEEDRESTART_CONFIG = `# Written by davit. A restart would interrupt programs and the mesh without a drain.
$nrconf{override_rc}{qr(^davit-(?!agent|ingress))} = 0;
`;

export const NEEDRESTART_INGRESS_SCRIPT = `#!/bin/sh
# Written by davit. A reload also loads the new libraries, and keeps open connections.
exec systemctl reload davit-ingress.service
`;

export const SSH_COMMAND_FILE = `${AGENT_DIR}/ssh-command`;
