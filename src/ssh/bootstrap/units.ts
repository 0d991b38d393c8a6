// The agent's systemd unit, and what login sessions need to know of it. Pure.

import { AGENT_BINARY, RUNTIME_DIR, STATE_DIR, UNIT, USER } from "../paths.ts";

/**
 * /run/davit is kept over restarts of the agent: the rest of its lease is in there. Containers are the engine's, so they outlive the unit.
 * An agent that hangs is restarted by the watchdog, however often; when memory runs out, a container goes first. Only the agent itself is told to
 * end: it still runs programs of the host then, to ask whether that shuts down, and to move tasks away.
 * The agent mostly waits: the runtime's optimising compilers, and an allocator that tidies up after each wake, cost more than they save.
 */
export const AGENT_UNIT = `[Unit]
Description=davit agent
Documentation=man:systemd.service(5)
Wants=network-online.target docker.service
After=network-online.target docker.service
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart=${AGENT_BINARY} agent
Group=${USER}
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

[Install]
WantedBy=multi-user.target
`;

/**
 * When the host shuts down, sessions end after the agent: the coordinator's connection is in one, and moves tasks away over it until then.
 */
export const SESSIONS_DROP_IN = `# Written by davit.
[Unit]
Before=${UNIT}
`;
