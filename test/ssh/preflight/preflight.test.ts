// Tests how the preflight check evaluates the facts that were gathered from a host.

import { describe, expect, test } from "vitest";
import { previousNodeIdOf, hasLeftovers, cloneSourceNameOf } from "#ssh/install/leftovers.ts";
import { checkPreflight } from "#ssh/preflight/check-preflight.ts";
import { installArgv, planEngine } from "#ssh/preflight/engine-plan.ts";
import { parseFacts } from "#ssh/preflight/facts.ts";
import { CLUSTER, context, factsOf, NOW_MS } from "../host-facts.ts";

function os(id: string, version: string, name: string): string {
  return `ID=${id}\nVERSION_ID="${version}"\nPRETTY_NAME="${name}"`;
}

const dnfHost = { packager: "/usr/bin/dnf", candidates: "docker-cli\nmoby-engine" };

describe("parsing host facts", () => {
  test("the list of a joining host's listening ports omits those bound to loopback", () => {
    expect(factsOf().listeningPorts).toEqual(["tcp/22", "udp/68"]);
  });

  test("truncated output of the preflight script is rejected", () => {
    expect(() => parseFacts("=== time\n1\n=== os\nID=debian\n")).toThrow("is truncated");
  });
});

describe("preflight checks", () => {
  test("the programs on ports 80 and 443 are named, and do not prevent the join", () => {
    const sockets = [
      'LISTEN 0 511 0.0.0.0:80 0.0.0.0:* users:(("nginx",pid=8,fd=5),("nginx",pid=7,fd=5))',
      'LISTEN 0 511 [::]:80 [::]:* users:(("nginx",pid=7,fd=6))',
      'LISTEN 0 4096 127.0.0.1:443 0.0.0.0:* users:(("docker-proxy",pid=9,fd=4))',
    ];
    const message =
      "nginx has port 80 and a container (see `docker ps`) has port 443, so this host will serve no HTTP routes";
    expect(checkPreflight(factsOf({ "web-servers": sockets.join("\n") }), context)).toMatchObject([
      { where: "ingress", isBlocking: false, message },
    ]);
  });

  test("a healthy Debian 12 host passes preflight without findings", () => {
    expect(checkPreflight(factsOf(), context)).toEqual([]);
  });

  test.each([
    [os("debian", "13", "Debian GNU/Linux 13 (trixie)"), {}],
    [os("ubuntu", "22.04", "Ubuntu 22.04.4 LTS"), {}],
    [os("ubuntu", "24.04", "Ubuntu 24.04 LTS"), {}],
    [os("fedora", "41", "Fedora Linux 41"), dnfHost],
    [os("rocky", "9.3", "Rocky Linux 9.3"), { ...dnfHost, candidates: "docker-ce" }],
    [os("almalinux", "9.4", "AlmaLinux 9.4"), { ...dnfHost, candidates: "docker-ce" }],
  ])("preflight accepts the distribution %s", (text, more) => {
    expect(checkPreflight(factsOf({ os: text, ...more }), context)).toEqual([]);
  });

  test.each([
    [os("alpine", "3.20", "Alpine Linux v3.20"), "Alpine Linux v3.20 is not supported"],
    [os("arch", "", "Arch Linux"), "Arch Linux is not supported"],
    [os("debian", "11", "Debian GNU/Linux 11 (bullseye)"), "Debian GNU/Linux 11 (bullseye) is too old"],
    [os("ubuntu", "20.04", "Ubuntu 20.04.6 LTS"), "Ubuntu 20.04.6 LTS is too old"],
  ])("preflight rejects and names the distribution %s", (text, message) => {
    expect(checkPreflight(factsOf({ os: text }), context).map((finding) => finding.message)).toContain(message);
  });

  test("preflight reports all problems at once, each with a hint", () => {
    const findings = checkPreflight(
      factsOf({
        machine: "armv7l",
        init: "sh",
        features: "overlay no\nbridge yes\nveth no\nnf_tables no\nip_tables no\nwireguard yes",
        cgroups: "cpuset cpu pids",
        disk: "/var/lib 1000\n/usr 1000\n/etc 20000000\n/run 400000",
        memory: "MemTotal: 100000",
        time: String(NOW_MS / 1_000 + 3_600),
        addresses: "lo 127.0.0.1/8\neth0 10.210.3.4/24",
        sshd: "allowusers admin ops\nauthorizedkeysfile none\npubkeyauthentication no\nallowgroups wheel",
      }),
      context,
    );
    expect(findings.map((finding) => finding.where)).toEqual([
      "architecture",
      "systemd",
      "kernel",
      "kernel",
      "kernel",
      "cgroups",
      "disk",
      "disk",
      "memory",
      "clock",
      "addresses",
      "sshd",
      "sshd",
      "sshd",
      "sshd",
    ]);
    for (const finding of findings) {
      expect(finding.isBlocking).toBe(true);
      expect(finding.hint).not.toBe("");
    }
  });

  test("preflight reports a clock offset unless it is within the measurement error", () => {
    expect(checkPreflight(factsOf({ time: String(NOW_MS / 1_000 + 3_600) }), context)[0]?.message).toBe(
      "its clock is 3600 s ahead of the coordinator's",
    );
    expect(
      checkPreflight(factsOf({ time: String(NOW_MS / 1_000 - 9) }), { ...context, clockUncertaintyMs: 8_000 }),
    ).toEqual([]);
    expect(checkPreflight(factsOf({ time: String(NOW_MS / 1_000 - 9) }), context)).toMatchObject([
      { isBlocking: false, where: "clock" },
    ]);
  });

  test("davit's own bridge does not count as a conflict with the address pool", () => {
    expect(
      checkPreflight(factsOf({ addresses: "davit0 10.210.1.1/24", routes: "davit0 10.210.1.0/24" }), context),
    ).toEqual([]);
  });

  test("preflight checks reject a host that is already a node of this or another cluster, but accept a partially joined host", () => {
    const node = (clusterId: string, nodeId: string): string => JSON.stringify({ clusterId, nodeId, nodeName: "old" });
    expect(checkPreflight(factsOf({ node: node("d".repeat(25), "x") }), context)[0]?.message).toContain(
      "of another davit cluster",
    );
    expect(checkPreflight(factsOf({ node: node(CLUSTER, "n".repeat(25)) }), context)[0]).toMatchObject({
      kind: "already_node",
      node: "web-1",
      message: "the host is already node web-1 of this cluster",
    });
    expect(checkPreflight(factsOf({ node: node(CLUSTER, "x".repeat(25)) }), context)).toEqual([]);
    expect(checkPreflight(factsOf({ node: '{"clusterId":"d' }), context)).toEqual([]);
  });

  test("a host of another cluster is taken over only on request, and never while that cluster's coordinator is connected", () => {
    const node = JSON.stringify({ clusterId: "d".repeat(25), nodeId: "x", nodeName: "old" });
    const left = factsOf({ node, containers: "c1\nc2" });
    const [finding] = checkPreflight(left, context);
    expect(finding?.message).toContain("has 2 containers of that cluster; no coordinator is connected to it now");
    expect(finding?.hint).toContain("--take-over");
    expect(finding?.kind).toBe("abandoned_node");
    expect(hasLeftovers(left, context)).toBe(false);
    expect(hasLeftovers(left, { ...context, takesOver: true })).toBe(true);
    const driven = factsOf({ node, driven: "yes" });
    const [refusal] = checkPreflight(driven, context);
    expect(refusal?.message).toContain("whose coordinator is connected to it");
    expect(refusal, "no question may offer to take it").not.toHaveProperty("kind");
    expect(hasLeftovers(driven, { ...context, takesOver: true })).toBe(false);
  });

  test("joining a host cleans up files left over from its earlier removal from a cluster, and continues an interrupted join", () => {
    const file = (more: object): string =>
      JSON.stringify({ clusterId: CLUSTER, nodeId: "x", nodeName: "old", ...more });
    const removed = { ...context, removedNodeIds: new Set(["x"]) };
    expect(hasLeftovers(factsOf({ node: file({}) }), context)).toBe(false);
    expect(hasLeftovers(factsOf({ node: file({}) }), removed)).toBe(true);
    expect(hasLeftovers(factsOf({ node: file({}), containers: "c1" }), context)).toBe(true);
    expect(hasLeftovers(factsOf({ node: file({}), addresses: "davit0 10.210.1.1/24" }), context)).toBe(true);
    expect(hasLeftovers(factsOf({ node: file({ nodeId: "n".repeat(25) }), containers: "c1" }), removed)).toBe(false);
    expect(previousNodeIdOf(factsOf({ node: file({}) }), removed)).toBe("x");
    expect(previousNodeIdOf(factsOf({ node: file({ nodeId: "y", formerId: "x" }) }), removed)).toBe("x");
    expect(previousNodeIdOf(factsOf({ node: file({ nodeId: "y" }) }), removed)).toBeUndefined();
  });

  test("preflight rejects a Docker that is too old and accepts a newer one", () => {
    const old = checkPreflight(factsOf({ docker: "/usr/bin/dockerd\nserver 18.09.1 1.39\nactive" }), context);
    expect(old[0]?.message).toBe("Docker 18.09.1 is too old: it has API 1.39, but davit needs 1.41");
    expect(checkPreflight(factsOf({ docker: "/usr/bin/dockerd\nserver 27.1.1 1.46\nactive" }), context)).toEqual([]);
  });

  test("an interrupted dpkg run and a locked dpkg database are reported but do not prevent a host from joining", () => {
    const findings = checkPreflight(
      factsOf({ "dpkg-audit": "half configured: tini", "dpkg-lock": "812 apt-get upgrade" }),
      context,
    );
    expect(findings.map((finding) => [finding.isBlocking, finding.message])).toEqual([
      [false, "an installation of packages was interrupted on the host"],
      [false, "another process is installing packages: 812 apt-get upgrade"],
    ]);
  });

  test("when sshd forbids forwarding, the preflight checks report the resulting limitations but still let the host join", () => {
    const findings = checkPreflight(factsOf({ sshd: "disableforwarding yes" }), context);
    expect(findings.map((finding) => finding.isBlocking)).toEqual([false, false]);
    expect(findings[0]?.message).toContain("only 8 log streams and commands");
  });

  test("an sshd whose AllowUsers and AllowGroups include davit passes preflight", () => {
    expect(checkPreflight(factsOf({ sshd: "allowusers root davit\nallowgroups root davit" }), context)).toEqual([]);
  });

  test.each([
    ["allowusers dav*", "passes"],
    ["allowusers d?vit@10.0.0.*", "passes"],
    ["allowusers dav? d.vit", "blocks"],
    ["allowgroups *", "passes"],
    ["allowgroups adm*", "blocks"],
    ["denyusers root*", "passes"],
    ["denyusers dav*", "blocks"],
    ["denyusers davit@*", "blocks"],
    ["denyusers *@192.0.2.7", "warns"],
  ])("with the sshd setting '%s', preflight %s", (sshd, outcome) => {
    const [finding] = checkPreflight(factsOf({ sshd }), context);
    expect(finding === undefined ? "passes" : finding.isBlocking ? "blocks" : "warns").toBe(outcome);
  });
});

describe("planning the engine installation", () => {
  test("joining a host leaves Docker alone if it is running, and starts it if it is stopped", () => {
    expect(planEngine(factsOf({ docker: "/usr/sbin/dockerd\nserver 20.10.24 1.41\nactive" }))).toEqual({
      kind: "present",
      version: "20.10.24",
    });
    expect(planEngine(factsOf({ docker: "/usr/sbin/dockerd\nprogram 20.10.24\ninactive" }))).toEqual({ kind: "start" });
  });

  test("on Debian 12, Docker is installed without recommended packages, except those that containers need", () => {
    const plan = planEngine(factsOf({ apparmor: "Y" }));
    if (plan.kind !== "install") throw new Error(plan.kind);
    expect(installArgv(plan).join(" ")).toBe(
      "apt-get -q -y --no-install-recommends -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold -o Acquire::Retries=3 install docker.io iptables ca-certificates apparmor",
    );
    expect(plan.refreshPackageIndex).toBe(false);
  });

  test("on Debian 13, docker-cli is installed too, because docker.io no longer includes it", () => {
    const plan = planEngine(factsOf({ os: os("debian", "13", "Debian GNU/Linux 13") }));
    expect(plan).toMatchObject({
      kind: "install",
      packages: ["docker.io", "docker-cli", "iptables", "ca-certificates"],
    });
  });

  test("before installing packages, davit updates the package lists on a host that has none", () => {
    const plan = planEngine(factsOf({ candidates: "" }));
    if (plan.kind !== "install") throw new Error(plan.kind);
    expect(plan.refreshPackageIndex).toBe(true);
  });

  test("on Fedora, Docker is installed from the Moby packages with dnf", () => {
    const plan = planEngine(factsOf({ os: os("fedora", "41", "Fedora Linux 41"), ...dnfHost }));
    if (plan.kind !== "install") throw new Error(plan.kind);
    expect(installArgv(plan).join(" ")).toBe("dnf -y --setopt=install_weak_deps=False install moby-engine docker-cli");
  });

  test("preflight reports a Rocky Linux host on which no repository offers Docker", () => {
    const facts = factsOf({ os: os("rocky", "9.3", "Rocky Linux 9.3"), packager: "/usr/bin/dnf", candidates: "" });
    expect(checkPreflight(facts, context)).toMatchObject([
      { where: "engine", message: "no repository of Rocky Linux 9.3 offers Docker" },
    ]);
  });
});

describe("a host with the files of a member", () => {
  const nodeId = "n".repeat(25);
  const node = JSON.stringify({ nodeId, clusterId: CLUSTER });
  const connected = { ...context, connectedNodeIds: new Set([nodeId]) };

  test("a joining host counts as a clone of a node if the coordinator is connected to that node on another host", () => {
    expect(cloneSourceNameOf(factsOf({ node }), connected)).toBe("web-1");
    expect(hasLeftovers(factsOf({ node }), connected)).toBe(true);
  });

  test("a joining host does not count as a clone of a node if the coordinator's connection to that node leads to this same host", () => {
    expect(hasLeftovers(factsOf({ node, driven: "yes" }), connected)).toBe(false);
  });

  test("when a joining host has the identity of a lost node, the host keeps that identity, and the hint shows the complete command to run", () => {
    expect(hasLeftovers(factsOf({ node }), context)).toBe(false);
    expect(checkPreflight(factsOf({ node }), context)[0]?.hint).toContain(
      "davit node update web-1 --address 192.0.2.11",
    );
  });
});

test("a join warns if even root cannot read the SSH server's settings", () => {
  expect(checkPreflight(factsOf({ sshd: "" }), context)).toMatchObject([{ where: "sshd", isBlocking: false }]);
  expect(checkPreflight(factsOf({ sshd: "", uid: "1000" }), context)).toEqual([]);
});
