// Tests the network requirements that a host must meet before it joins: kernel modules, ports, addresses, tools and the
// host's firewall.

import { describe, expect, test } from "vitest";
import { REMOVAL_SCRIPT } from "#ssh/host-files/removal.ts";
import { checkPreflight } from "#ssh/preflight/check-preflight.ts";
import { planFirewall, planToolInstallation } from "#ssh/preflight/network-plan.ts";
import { context, factsOf } from "../host-facts.ts";

const FEATURES = "overlay yes\nbridge yes\nveth yes\nnf_tables yes\nvxlan yes\nbr_netfilter yes\nwireguard";

describe("network preflight checks", () => {
  test.each(["nf_tables", "vxlan", "br_netfilter"])(
    "a host cannot join if its kernel lacks %s, and the message explains why davit needs it",
    (name) => {
      const [finding] = checkPreflight(
        factsOf({ features: `${FEATURES} yes`.replace(`${name} yes`, `${name} no`) }),
        context,
      );
      expect(finding).toMatchObject({ where: "kernel", isBlocking: true });
      expect(finding?.message).toContain(`has no ${name}: `);
    },
  );

  test("a host address or route that overlaps the cluster's address pool is reported with its interface, unless davit created it", () => {
    const addresses =
      "lo 127.0.0.1/8\neth0 192.0.2.11/24\nvpn0 10.210.77.1/24\ndavit0 10.210.1.1/24\ndavit-wg 10.210.0.1/32";
    const [finding] = checkPreflight(
      factsOf({ addresses, routes: "davit-vx 10.210.2.0/24\nvpn0 10.0.0.0/8" }),
      context,
    );
    expect(finding?.message).toBe(
      "the cluster's address pool 10.210.0.0/16 overlaps with networks of the host: 10.210.77.1/24 on vpn0, 10.0.0.0/8 on vpn0",
    );
  });

  test("the checks before a join accept a loopback route to service addresses on an existing node, but report it as a conflict on any other host", () => {
    const routes = "lo 10.210.224.0/19";
    const isInTheWay = (node?: string): boolean =>
      checkPreflight(factsOf({ routes, ...(node === undefined ? {} : { node }) }), context).some(
        ({ where }) => where === "addresses",
      );
    expect([isInTheWay(), isInTheWay("n1")]).toEqual([true, false]);
  });

  test("a process listening on the mesh's UDP port conflicts with a join, unless it is the mesh itself or encryption is off", () => {
    const listening = "udp 00000000:CA6C";
    expect(checkPreflight(factsOf({ listening }), context)[0]?.message).toContain("uses UDP port 51820");
    expect(checkPreflight(factsOf({ listening, addresses: "davit-wg 10.210.0.1/32" }), context)).toEqual([]);
    expect(checkPreflight(factsOf({ listening }), { ...context, mesh: { port: 51_820, encryption: "off" } })).toEqual(
      [],
    );
  });

  test("a host cannot join while a process there listens on a service's published port, unless it is already a node; the error names the service", () => {
    const published = new Map([
      ["tcp/8100", "shop_web"],
      ["udp/9000", "log_in"],
    ]);
    const listening = "tcp 00000000:1FA4\nudp 0100007F:2328\nudp 00000000:2328\ntcp 0100007F:1FA5\ntcp 00000000:0016";
    expect(
      checkPreflight(factsOf({ listening }), { ...context, published }).map(({ isBlocking: stops, message }) => [
        stops,
        message,
      ]),
    ).toEqual([
      [true, "a program on the host uses port 8100/tcp, which shop_web publishes on every node"],
      [true, "a program on the host uses port 9000/udp, which log_in publishes on every node"],
    ]);
    const member = factsOf({ listening, node: "n1" });
    expect(checkPreflight(member, { ...context, published }).filter(({ where }) => where === "ports")).toEqual([]);
  });

  test("a host can join by its IPv6 address, unless the cluster has no encryption", () => {
    const byIpv6 = { ...context, host: "2001:db8::11" };
    expect(checkPreflight(factsOf(), byIpv6)).toEqual([]);
    expect(checkPreflight(factsOf(), { ...byIpv6, mesh: { ...context.mesh, encryption: "off" } })[0]).toMatchObject({
      isBlocking: true,
      message: "2001:db8::11 is an IPv6 address, but nodes without encryption connect to each other with IPv4",
    });
  });

  test("an active host firewall is reported with the ports that davit will open", () => {
    const [finding] = checkPreflight(factsOf({ firewalls: "ufw" }), context);
    expect(finding).toMatchObject({ where: "firewall", isBlocking: false, message: "ufw is active on the host" });
    expect(finding?.hint).toContain("51820/udp");
  });
});

describe("network tools", () => {
  test("missing network tools are installed with the host's package manager", () => {
    expect(planToolInstallation(factsOf())).toEqual({
      kind: "install",
      packageManager: "apt",
      packages: ["nftables", "wireguard-tools", "conntrack", "haproxy", "rsync"],
    });
    expect(planToolInstallation(factsOf({ tools: "ip\nnft\nwg\nconntrack\nhaproxy\nrsync" }))).toEqual({
      kind: "present",
    });
  });

  test("wireguard-go is installed when WireGuard is not found in the kernel", () => {
    for (const answer of ["no", "unknown"])
      expect(
        planToolInstallation(
          factsOf({ features: `${FEATURES} ${answer}`, tools: "ip\nnft\nwg\nconntrack\nhaproxy\nrsync" }),
        ),
      ).toMatchObject({
        packages: ["wireguard-go"],
      });
  });

  test("the checks before a join report a problem when WireGuard cannot be installed, or when both the network tools and a package manager are missing", () => {
    const dnf = { packager: "/usr/bin/dnf", features: `${FEATURES} no`, candidates: "moby-engine" };
    expect(checkPreflight(factsOf(dnf), context)[0]?.message).toContain("has no WireGuard");
    const none = { packager: "", docker: "/usr/bin/dockerd\nserver 26.1.0 1.45" };
    expect(checkPreflight(factsOf(none), context)[0]?.message).toContain(
      "the host lacks nft, wg, conntrack, haproxy, rsync",
    );
  });
});

describe("the host's firewall", () => {
  test("the ufw rules for the mesh have the comment davit-mesh", () => {
    const plan = planFirewall(factsOf({ firewalls: "ufw" }), context.mesh);
    expect(plan?.commands.map((argv) => argv.join(" "))).toEqual([
      "ufw allow 51820/udp comment davit-mesh",
      "ufw allow in on davit-wg comment davit-mesh",
      "ufw allow in on davit-vx comment davit-mesh",
      "ufw allow in on davit0 to any port 53 comment davit-mesh",
    ]);
    expect(REMOVAL_SCRIPT).toContain("FIREWALL_NAME=davit-mesh\n");
  });

  test("firewalld gets both runtime and permanent rules, without a reload that would drop Docker's rules", () => {
    const lines = planFirewall(factsOf({ firewalls: "firewalld" }), context.mesh)?.commands.map((argv) =>
      argv.join(" "),
    );
    expect(lines).toEqual([
      "firewall-cmd --quiet --add-port=51820/udp",
      "firewall-cmd --quiet --permanent --add-port=51820/udp",
      "firewall-cmd --quiet --zone=trusted --change-interface=davit-wg",
      "firewall-cmd --quiet --permanent --zone=trusted --change-interface=davit-wg",
      "firewall-cmd --quiet --zone=trusted --change-interface=davit-vx",
      "firewall-cmd --quiet --permanent --zone=trusted --change-interface=davit-vx",
    ]);
  });

  test("the VXLAN port is opened when encryption is off, and a host without a firewall gets no rules", () => {
    const open = planFirewall(factsOf({ firewalls: "ufw" }), { port: 51_820, encryption: "off" });
    expect(open?.commands[0]?.join(" ")).toBe("ufw allow 7373/udp comment davit-mesh");
    expect(planFirewall(factsOf(), context.mesh)).toBeUndefined();
  });
});

test("a host without IPv6 gets a warning if a node has an IPv6 address in the cluster", () => {
  const findingsOf = (addresses: string) =>
    checkPreflight(factsOf({ "ipv6-addresses": addresses }), { ...context, ipv6NodeNames: ["n2"] });
  expect(findingsOf("")).toMatchObject([{ isBlocking: false, message: expect.stringContaining("cannot reach n2") }]);
  expect(findingsOf("eth0 2001:db8::3/64")).toEqual([]);
});
