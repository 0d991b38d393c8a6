// Adds rules for the cluster network to the host's own firewall (ufw, firewalld or plain iptables). This is one step of
// adding a host to the cluster.

import { DavitError } from "#core/base/errors.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { quoteArgv } from "../base/quote.ts";
import { lastLine } from "../base/script.ts";
import type { StepOutcome } from "../base/steps.ts";
import type { HostFacts } from "../preflight/facts.ts";
import { type MeshSettings, planFirewall } from "../preflight/network-plan.ts";
import { writeFiles } from "./agent.ts";

/** Adds the rules that the cluster network needs. Rules that already exist are no error. */
export async function ensureFirewallRules(
  shell: HostCommands,
  facts: HostFacts,
  mesh: MeshSettings,
): Promise<StepOutcome<void>> {
  const plan = planFirewall(facts, mesh);
  if (plan === undefined) return { value: undefined, message: "the host has no active firewall", skipped: true };
  if (plan.files !== undefined) await writeFiles(shell, plan.files);
  for (const argv of plan.commands) {
    const result = await shell.exec(argv, { root: true });
    if (result.exitCode === 0) continue;
    throw new DavitError(
      "bootstrap_failed",
      `cannot add rules to ${plan.firewall} on ${shell.target}: ${quoteArgv(argv)}: ${lastLine(result.stderr || result.stdout)}`,
      { hint: "run the firewall command on the host to see more, solve the problem, then run the davit command again" },
    );
  }
  return { value: undefined, message: `opened in ${plan.firewall}: ${plan.description}` };
}
