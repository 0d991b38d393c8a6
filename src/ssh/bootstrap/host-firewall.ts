// Join step: adds rules for the cluster network to the host's own firewall (ufw or firewalld).

import { DavitError } from "../../core/model/errors.ts";
import type { HostShell } from "../../ports/host-shell.ts";
import { lastLine } from "../host-shell.ts";
import { quoteArgv } from "../quote.ts";
import type { HostFacts } from "./facts.ts";
import { FIREWALL_NAME, type MeshSettings, planFirewall, TUNNEL_PORT } from "./network-plan.ts";
import { STATE_DIR } from "../paths.ts";
import type { StepOutcome } from "./steps.ts";

/** Adds the rules that the cluster network needs. Both ufw and firewalld accept rules that already exist. */
export async function ensureFirewall(
  shell: HostShell,
  facts: HostFacts,
  mesh: MeshSettings,
): Promise<StepOutcome<void>> {
  const plan = planFirewall(facts, mesh);
  if (plan === undefined) return { value: undefined, message: "the host has no active firewall", skipped: true };
  for (const argv of plan.commands) {
    const result = await shell.exec(argv, { root: true });
    if (result.exitCode === 0) continue;
    throw new DavitError(
      "bootstrap_failed",
      `cannot open ${plan.firewall} on ${shell.target}: ${quoteArgv(argv)}: ${lastLine(result.stderr || result.stdout)}`,
      { hint: "run this command on the host to see more, solve the problem, then run the same command again" },
    );
  }
  return { value: undefined, message: `opened in ${plan.firewall}: ${plan.description}` };
}

/**
 * An `sh` fragment that removes the rules when davit is uninstalled. It must run before the mesh's files are deleted.
 */
export const REMOVE_FIREWALL_RULES_SCRIPT = `if command -v ufw >/dev/null; then
  ufw show added 2>/dev/null | sed -n "s/^ufw \\(.*\\) comment '${FIREWALL_NAME}'$/\\1/p" | while read -r rule; do ufw --force delete $rule >/dev/null 2>&1; done
fi
if systemctl is-active -q firewalld; then
  for port in $(sed -n 's/^ListenPort = //p' ${STATE_DIR}/mesh/wireguard.conf 2>/dev/null) ${TUNNEL_PORT}; do
    firewall-cmd -q --remove-port="$port/udp"; firewall-cmd -q --permanent --remove-port="$port/udp"
  done
  for link in davit-wg davit-vx; do
    firewall-cmd -q --zone=trusted --remove-interface=$link; firewall-cmd -q --permanent --zone=trusted --remove-interface=$link
  done
fi 2>/dev/null`;
