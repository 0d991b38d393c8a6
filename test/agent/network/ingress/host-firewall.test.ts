// Tests how the ingress ports are opened in ufw and firewalld, using a fake host that answers like these programs.

import { expect, test } from "vitest";
import { closePorts, openPorts } from "#workers/agent/network/ingress/host-firewall.ts";
import type { RunHostCommand } from "#workers/agent/os/run-command.ts";

/** Builds a host that answers commands by their prefix. Unknown commands exit with 127. */
function hostWith(answers: Readonly<Record<string, readonly [number, string]>>) {
  const commands: string[] = [];
  const run: RunHostCommand = async (argv) => {
    const command = argv.join(" ");
    commands.push(command);
    const [exitCode, text] = Object.entries(answers).find(([begin]) => command.startsWith(begin))?.[1] ?? [127, ""];
    return { exitCode, stdout: exitCode === 0 ? text : "", stderr: exitCode === 0 ? "" : text };
  };
  return { run, commands: () => commands.filter((command) => !/status$|--state$/.test(command)) };
}

const ACTIVE = {
  "ufw status": [0, "Status: active\n"],
  "ufw allow": [0, "Rule added\n"],
  "ufw --force": [0, ""],
} as const;

test("an active ufw gets a rule that opens the ingress ports, and closing the ports deletes the same rule", async () => {
  const host = hostWith(ACTIVE);
  expect(await openPorts(host.run)).toBeUndefined();
  await closePorts(host.run);
  expect(host.commands()).toEqual([
    "ufw allow proto tcp to any port 80,443 comment davit-ingress",
    "ufw --force delete allow proto tcp to any port 80,443",
  ]);
});

test("opening the ingress ports changes nothing when no host firewall is active", async () => {
  const host = hostWith({ "ufw status": [0, "Status: inactive\n"], "firewall-cmd --state": [252, "not running"] });
  expect(await openPorts(host.run)).toBeUndefined();
  expect(host.commands()).toEqual([]);
});

test("firewalld gets a runtime rule and a permanent rule for each ingress port", async () => {
  const host = hostWith({ "firewall-cmd": [0, "running\n"] });
  expect(await openPorts(host.run)).toBeUndefined();
  expect(host.commands()).toHaveLength(4);
  expect(host.commands()[3]).toBe(
    'firewall-cmd --quiet --permanent --add-rich-rule=rule priority="32000" port port="443" protocol="tcp" accept',
  );
});

test("when the host firewall rejects the rule, the warning names the firewall and the command to run", async () => {
  const host = hostWith({ ...ACTIVE, "ufw allow": [1, "ERROR: could not write user.rules"] });
  expect(await openPorts(host.run)).toBe(
    "ufw may block clients on ports 80 and 443 (ERROR: could not write user.rules): run ufw allow proto tcp to any port 80,443 comment davit-ingress on the host",
  );
});
