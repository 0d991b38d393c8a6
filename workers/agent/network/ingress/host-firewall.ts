// Opens ports 80 and 443 in the host's own firewall (ufw or firewalld), which filters connections to the ingress proxy.
// Without a rule, clients would time out and the node would show no error. davit's rules are added last, so the user's
// deny rules still apply.

import type { HostCommand } from "../run-command.ts";

const COMMENT = "davit-ingress";
const UFW_RULE = ["allow", "proto", "tcp", "to", "any", "port", "80,443"];
/**
 * These rich rules are too specific to match a user's rule by accident, so removing them later removes only davit's.
 */
const RICH_RULES = [80, 443].map((port) => `rule priority="32000" port port="${port}" protocol="tcp" accept`);

/** Opens the ports in each active firewall. On failure, returns a message with the problem and the command to run. */
export async function openPorts(run: HostCommand): Promise<string | undefined> {
  for (const { name, commands } of await planPorts(run, "open")) {
    for (const argv of commands) {
      const end = await run(argv);
      if (end.exitCode === 0) continue;
      const said = (end.stderr.trim() || end.stdout.trim()).split("\n").at(-1);
      return `${name} may keep callers from ports 80 and 443 (${said}): run ${argv.map(quoted).join(" ")} on the host`;
    }
  }
  return undefined;
}

/** Removes the rules. Rules that no longer exist are ignored. */
export async function closePorts(run: HostCommand): Promise<void> {
  for (const { commands } of await planPorts(run, "close")) for (const argv of commands) await run(argv);
}

function quoted(word: string): string {
  return word.includes(" ") ? `'${word}'` : word;
}

type Firewall = { readonly name: string; readonly commands: readonly (readonly string[])[] };

async function planPorts(run: HostCommand, what: "open" | "close"): Promise<readonly Firewall[]> {
  const [ufw, firewalld] = await Promise.all([run(["ufw", "status"]), run(["firewall-cmd", "--state"])]);
  const ufwArgv =
    what === "open" ? ["ufw", ...UFW_RULE, "comment", COMMENT] : ["ufw", "--force", "delete", ...UFW_RULE];
  const verb = what === "open" ? "--add-rich-rule" : "--remove-rich-rule";
  // firewalld keeps runtime and permanent rules separately.
  const rich = RICH_RULES.flatMap((rule) =>
    [[], ["--permanent"]].map((list) => ["firewall-cmd", "--quiet", ...list, `${verb}=${rule}`]),
  );
  return [
    ...(ufw.exitCode === 0 && ufw.stdout.startsWith("Status: active") ? [{ name: "ufw", commands: [ufwArgv] }] : []),
    ...(firewalld.exitCode === 0 ? [{ name: "firewalld", commands: rich }] : []),
  ];
}
