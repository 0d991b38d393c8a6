// Renders the mesh's systemd unit and its setup script. The WireGuard interface must outlive the agent, recover if
// wireguard-go crashes, and be ready at boot before containers start, without the agent's help. Pure.

import type { MeshCommands } from "./changes.ts";
import { MESH_LINK } from "./names.ts";

export const WIREGUARD_UNIT_NAME = "davit-wireguard.service";

/**
 * The socket receive buffer size. With the kernel's default of 208 KiB, wireguard-go drops a seventh of the packets at
 * full speed.
 */
const RECEIVE_BUFFER_BYTES = 4_194_304;

/**
 * Renders the unit. ExecCondition tries to create the interface with the kernel module; if that works, wireguard-go is
 * not started.
 */
export function renderUnit(setupPath: string): string {
  return `[Unit]
Description=davit mesh (WireGuard)
Before=davit-agent.service docker.service
StartLimitIntervalSec=0

[Service]
Type=exec
ExecCondition=/bin/sh -c '! ip link add ${MESH_LINK} type wireguard 2>/dev/null'
ExecStartPre=-/bin/sh -c '[ "$(cat /proc/sys/net/core/rmem_default)" -ge ${RECEIVE_BUFFER_BYTES} ] || echo ${RECEIVE_BUFFER_BYTES} >/proc/sys/net/core/rmem_default'
ExecStart=/bin/sh -c 'exec wireguard-go -f ${MESH_LINK}'
ExecStartPost=-/bin/sh ${setupPath}
Environment=LOG_LEVEL=error
Restart=always
RestartSec=1
OOMScoreAdjust=-900
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
`;
}

/** Renders the script that configures a newly created interface. It ignores errors about entries that already exist. */
export function renderSetup(configPath: string, commands: MeshCommands): string {
  return `# Written by the davit agent: what the mesh was when it last changed.
export PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"
n=0
until wg show ${MESH_LINK} >/dev/null 2>&1 || [ $n -ge 100 ]; do sleep 0.05; n=$((n + 1)); done
wg syncconf ${MESH_LINK} ${configPath}
ip -4 -force -batch - 2>/dev/null <<'END'
${commands.ip.join("\n")}
END
bridge -force -batch - 2>/dev/null <<'END'
${commands.bridge.join("\n")}
END
exit 0
`;
}
