// Tests the join's checks against systems that the lab does not run. The real script runs with fake programs that
// behave as those systems' sources and documentation say.

import { expect, test } from "vitest";
import { AGENT_UNIT } from "#ssh/host-files/units.ts";
import { gatherFacts } from "#ssh/install/preflight.ts";
import { checkPreflight } from "#ssh/preflight/check-preflight.ts";
import { KilledHost } from "#test/fakes/killed-host.ts";
import { labelForContainers } from "#workers/agent/engine/selinux.ts";
import { WIREGUARD_DIR } from "#workers/agent/network/base/mesh-names.ts";
import { renderUnit } from "#workers/agent/network/ingress/proxy-unit.ts";
import { context, factsOf, NOW_MS } from "../host-facts.ts";

/** These programs do nothing, so that the script neither changes this machine's network nor asks its services. */
const INERT = Object.fromEntries(
  ["ip", "modprobe", "docker", "dockerd", "systemctl", "sshd", "ufw", "dpkg"].map((name) => [
    name,
    "#!/bin/sh\nexit 1\n",
  ]),
);

async function messagesWith(programs: Readonly<Record<string, string>>, where: string): Promise<readonly string[]> {
  const facts = await gatherFacts(new KilledHost([], { ...INERT, ...programs }).shell, true);
  return checkPreflight(facts, context).flatMap((finding) => (finding.where === where ? [finding.message] : []));
}

test("davit reads the clock of an Ubuntu 26.04 host correctly, although the date command there prints nanoseconds for %3N", async () => {
  const date = `#!/bin/sh\necho "$1" | sed 's/^+//; s/%s/${NOW_MS / 1_000}/; s/%3*N/123456789/'\n`;
  expect(await messagesWith({ date }, "clock")).toEqual([]);
});

test("the settings of OpenSSH 10.4 are checked, although it prints their names in mixed case", async () => {
  const sshd = "#!/bin/sh\necho AllowUsers admin\n";
  expect(await messagesWith({ sshd }, "sshd")).toEqual(["the SSH server allows only the users admin (AllowUsers)"]);
});

test("a host with Docker from snap cannot join", async () => {
  const systemctl = '#!/bin/sh\n[ "$*" = "is-active -q snap.docker.dockerd" ]\n';
  expect(await messagesWith({ systemctl }, "engine")).toEqual([expect.stringContaining("installed as a snap")]);
});

test("a host whose processor lacks SSE4.2 cannot join, but this requirement does not apply to arm64 hosts", () => {
  expect(checkPreflight(factsOf({ "cpu-flags": "flags\t\t: fpu sse sse2 pni cx16" }), context)).toMatchObject([
    { where: "processor", isBlocking: true, hint: expect.stringContaining("kvm64") },
  ]);
  expect(checkPreflight(factsOf({ machine: "aarch64", "cpu-flags": "" }), context)).toEqual([]);
});

test("on Rocky Linux 10, the hint for a missing br_netfilter names the package for the running kernel", () => {
  const rocky = { os: "ID=rocky\nVERSION_ID=10.0", kernel: "6.12.0-55.el10_0.x86_64", packager: "/usr/bin/dnf" };
  const findings = checkPreflight(factsOf({ ...rocky, features: "br_netfilter no" }), context);
  expect(findings[0]?.hint).toContain("dnf install kernel-modules-extra-6.12.0-55.el10_0.x86_64");
});

test("WireGuard's configuration is in the only folder that Ubuntu's AppArmor profile lets wg read", () => {
  expect(WIREGUARD_DIR).toMatch(/^\/etc\/wireguard\//);
});

test("a join warns if SELinux is enforcing", () => {
  expect(checkPreflight(factsOf({ selinux: "1" }), context)).toMatchObject([{ where: "selinux", isBlocking: false }]);
  expect(checkPreflight(factsOf({ selinux: "0" }), context)).toEqual([]);
});

test("the agent and the proxy are started through a program labelled bin_t, so that SELinux treats them as normal services", () => {
  const proxyUnit = renderUnit({ directory: "/var/lib/davit/ingress", runtimeDirectory: "/run/davit-ingress" });
  for (const unit of [AGENT_UNIT, proxyUnit]) expect(unit).toMatch(/^ExecStart=\/usr\/bin\/env /m);
});

test("under SELinux a container's files get the label for containers, and a failure to label them is an error", async () => {
  const commands: string[] = [];
  const label = (exitCode: number): Promise<void> =>
    labelForContainers(
      async (argv) => (commands.push(argv.join(" ")), { exitCode, stdout: "", stderr: "not supported" }),
      { "/run/secrets/db": "/run/davit/secrets/a" },
    );
  await label(0);
  expect(commands).toEqual(["chcon -R -t container_file_t -l s0 -- /run/davit/secrets/a"]);
  await expect(label(1)).rejects.toThrow("not supported");
});
