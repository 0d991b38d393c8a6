// Renders the systemd unit and the setup script of the mesh (the network between nodes). The WireGuard interface must
// work without the agent's help: it must outlive the agent, recover if wireguard-go crashes, and be ready at boot
// before containers start. Pure.

import { WIREGUARD_LINK } from "../base/mesh-names.ts";
import type { MeshCommands } from "./changes.ts";
import restoreMeshScript from "./restore-mesh.sh" with { type: "text" };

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
export function renderUnit(directory: string, configPath: string): string {
  return `[Unit]
Description=davit mesh (WireGuard)
Before=davit-agent.service docker.service
StartLimitIntervalSec=0

[Service]
Type=exec
ExecCondition=/bin/sh -c '! ip link add ${WIREGUARD_LINK} type wireguard 2>/dev/null'
ExecStartPre=-/bin/sh -c '[ "$(cat /proc/sys/net/core/rmem_default)" -ge ${RECEIVE_BUFFER_BYTES} ] || echo ${RECEIVE_BUFFER_BYTES} >/proc/sys/net/core/rmem_default'
ExecStart=/bin/sh -c 'exec wireguard-go -f ${WIREGUARD_LINK}'
ExecStartPost=-/bin/sh ${directory}/restore-mesh.sh ${WIREGUARD_LINK} ${configPath} ${directory}
Environment=LOG_LEVEL=error
Restart=always
RestartSec=1
OOMScoreAdjust=-900
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
`;
}

/** Returns the unit's setup script and its input files, by name. */
export function renderSetupFiles(commands: MeshCommands): Readonly<Record<string, string>> {
  return {
    "ip.batch": `${commands.ip.join("\n")}\n`,
    "bridge.batch": `${commands.bridge.join("\n")}\n`,
    "restore-mesh.sh": restoreMeshScript,
  };
}
