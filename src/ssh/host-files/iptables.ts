// Defines the script and the unit that open a firewall of plain iptables rules, such as that of Oracle Cloud's images.
// Unlike ufw and firewalld, iptables forgets added rules at a reboot, and the file that it loads belongs to the owner.

import { AGENT_UNIT_NAME, IPTABLES_SCRIPT_FILE, IPTABLES_UNIT_NAME } from "../base/paths.ts";
import { type HostFile, withVariables } from "../base/script.ts";
import openIptablesScript from "./open-iptables.sh" with { type: "text" };

/** For `grep -E`: a line of `iptables -S INPUT` that refuses all remaining input. */
export const REFUSAL_PATTERN = '^-P INPUT DROP|^-A INPUT (-m comment --comment ("[^"]*"|[^ ]*) )?-j (DROP|REJECT)( |$)';

/** The units that load the owner's rules, and thereby remove davit's. */
const LOADERS = "netfilter-persistent.service iptables.service ip6tables.service";

const UNIT = `[Unit]
Description=davit's rules in the host's iptables firewall
After=${LOADERS} network-online.target
PartOf=${LOADERS}
ReloadPropagatedFrom=${LOADERS}
Before=${AGENT_UNIT_NAME}

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh ${IPTABLES_SCRIPT_FILE}
ExecReload=/bin/sh ${IPTABLES_SCRIPT_FILE}

[Install]
WantedBy=multi-user.target
`;

export function iptablesFiles(meshPort: number): readonly HostFile[] {
  const script = withVariables(openIptablesScript, { MESH_PORT: meshPort, REFUSAL_PATTERN });
  return [
    { path: IPTABLES_SCRIPT_FILE, mode: 0o755, content: script },
    { path: `/etc/systemd/system/${IPTABLES_UNIT_NAME}`, mode: 0o644, content: UNIT },
  ];
}
