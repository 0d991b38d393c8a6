// Opens ports 80 and 443 in the host's own firewall, which filters connections to the ingress proxy.
// Without a rule, clients would time out and the node would show no error. davit's rules are added last, so the user's
// deny rules still apply.

import { existsSync } from "node:fs";
import type { RunHostCommand } from "../../os/run-command.ts";

/** A join writes this script on a host with plain iptables rules. The path must match that in src/ssh/base/paths.ts. */
const IPTABLES_SCRIPT_FILE = "/usr/local/lib/davit/open-iptables";
const UFW_COMMENT = "davit-ingress";
const UFW_RULE = ["allow", "proto", "tcp", "to", "any", "port", "80,443"];
/**
 * The rules for firewalld. Their unusual priority makes it unlikely that the user has an identical rule, so removing
 * them later affects only davit's rules.
 */
const RICH_RULES = [80, 443].map((port) => `rule priority="32000" port port="${port}" protocol="tcp" accept`);

/** Opens the ports in each active firewall. On failure, returns a message with the problem and the command to run. */
export async function openPorts(run: RunHostCommand): Promise<string | undefined> {
  for (const { name, commands } of await planCommands(run, "open")) {
    for (const argv of commands) {
      const result = await run(argv);
      if (result.exitCode === 0) continue;
      const lastLine = (result.stderr.trim() || result.stdout.trim()).split("\n").at(-1);
      return `${name} may block clients on ports 80 and 443 (${lastLine}): run ${argv.map(shellQuote).join(" ")} on the host`;
    }
  }
  return undefined;
}

/** Removes the rules. Rules that no longer exist are ignored. */
export async function closePorts(run: RunHostCommand): Promise<void> {
  for (const { commands } of await planCommands(run, "close")) for (const argv of commands) await run(argv);
}

function shellQuote(argument: string): string {
  return argument.includes(" ") ? `'${argument}'` : argument;
}

type FirewallCommands = { readonly name: string; readonly commands: readonly (readonly string[])[] };

async function planCommands(run: RunHostCommand, action: "open" | "close"): Promise<readonly FirewallCommands[]> {
  const [ufw, firewalld] = await Promise.all([run(["ufw", "status"]), run(["firewall-cmd", "--state"])]);
  const ufwArgv =
    action === "open" ? ["ufw", ...UFW_RULE, "comment", UFW_COMMENT] : ["ufw", "--force", "delete", ...UFW_RULE];
  const option = action === "open" ? "--add-rich-rule" : "--remove-rich-rule";
  // firewalld keeps runtime and permanent rules separately.
  const firewalldCommands = RICH_RULES.flatMap((rule) =>
    [[], ["--permanent"]].map((scopeArgs) => ["firewall-cmd", "--quiet", ...scopeArgs, `${option}=${rule}`]),
  );
  return [
    ...(ufw.exitCode === 0 && ufw.stdout.startsWith("Status: active") ? [{ name: "ufw", commands: [ufwArgv] }] : []),
    ...(firewalld.exitCode === 0 ? [{ name: "firewalld", commands: firewalldCommands }] : []),
    // The script opens the ports while the proxy's unit is enabled, and closes them otherwise.
    ...(existsSync(IPTABLES_SCRIPT_FILE) ? [{ name: "iptables", commands: [[IPTABLES_SCRIPT_FILE]] }] : []),
  ];
}
