// Plans what a host needs for the cluster network besides Docker: tools to install with its package manager, and rules
// to add to its own firewall. Has no side effects.

import { TUNNEL_PORT } from "#core/model/records.ts";
import { IPTABLES_UNIT_NAME, FIREWALL_RULE_NAME } from "../base/paths.ts";
import type { HostFile } from "../base/script.ts";
import { iptablesFiles } from "../host-files/iptables.ts";
import type { HostFacts } from "./facts.ts";

/** A program that the agent runs, and its package name in apt and dnf. */
type Tool = { readonly program: string; readonly apt: string; readonly dnf: string };

const TOOLS: readonly Tool[] = [
  { program: "ip", apt: "iproute2", dnf: "iproute" },
  { program: "nft", apt: "nftables", dnf: "nftables" },
  { program: "wg", apt: "wireguard-tools", dnf: "wireguard-tools" },
  { program: "conntrack", apt: "conntrack", dnf: "conntrack-tools" },
  { program: "haproxy", apt: "haproxy", dnf: "haproxy" },
  { program: "rsync", apt: "rsync", dnf: "rsync" },
];
/** Userspace WireGuard, for kernels without the module. */
const WIREGUARD_GO: Tool = { program: "wireguard-go", apt: "wireguard-go", dnf: "" };

/** All programs that the preflight check looks for before a host joins. */
export const TOOL_PROGRAMS: readonly string[] = [...TOOLS, WIREGUARD_GO].map(({ program }) => program);

export type ToolPlan =
  | { readonly kind: "present" }
  | { readonly kind: "install"; readonly packageManager: "apt" | "dnf"; readonly packages: readonly string[] }
  | { readonly kind: "impossible"; readonly message: string; readonly hint: string };

/** Plans the installation of missing tools. wireguard-go is required unless the kernel's WireGuard module was found. */
export function planToolInstallation(facts: HostFacts): ToolPlan {
  const needsWireguardGo = facts.features["wireguard"] !== "yes";
  const missingTools = [...TOOLS, ...(needsWireguardGo ? [WIREGUARD_GO] : [])].filter(
    ({ program }) => !facts.tools.includes(program),
  );
  const { packageManager } = facts;
  if (missingTools.length === 0) return { kind: "present" };
  if (packageManager === undefined)
    return {
      kind: "impossible",
      message: `the host lacks ${missingTools.map(({ program }) => program).join(", ")}, and has neither apt nor dnf to install packages`,
      hint: "install the missing programs yourself, then run the same command again",
    };
  const unpackagedTool = missingTools.find((tool) => tool[packageManager] === "");
  if (unpackagedTool !== undefined)
    return {
      kind: "impossible",
      message: `the kernel ${facts.kernel} has no WireGuard, and ${facts.os.name} has no package of ${unpackagedTool.program}`,
      hint: "use a kernel of the distribution (with the package kernel-modules), or install wireguard-go yourself",
    };
  return {
    kind: "install",
    packageManager,
    packages: missingTools.map((tool) => tool[packageManager]),
  };
}

/** The cluster-wide settings for connections between nodes. */
export type MeshSettings = { readonly port: number; readonly encryption: "wireguard" | "off" };

/** Without encryption, nodes send VXLAN packets to each other directly. */
export function udpPortOf({ encryption, port }: MeshSettings): number {
  return encryption === "wireguard" ? port : TUNNEL_PORT;
}

export type FirewallPlan = {
  readonly firewall: "ufw" | "firewalld" | "iptables";
  /** A description of the rules, for the user. */
  readonly description: string;
  /** Files that the commands need. */
  readonly files?: readonly HostFile[];
  readonly commands: readonly (readonly string[])[];
};

/**
 * Plans rules for the host's own firewall. They are added with that firewall's commands, so they appear in its listings
 * and survive its reloads. The mesh is the network between the nodes. The rules allow the mesh port from anywhere, all
 * traffic on the mesh interfaces (davit filters that traffic itself), and DNS from the containers' bridge. Returns
 * undefined if no firewall is active.
 */
export function planFirewall(facts: HostFacts, mesh: MeshSettings): FirewallPlan | undefined {
  const port = udpPortOf(mesh);
  const description = `port ${port}/udp for the mesh, all traffic on the mesh interfaces, and DNS (port 53) for containers`;
  if (facts.firewalls.includes("ufw")) {
    const comment = ["comment", FIREWALL_RULE_NAME];
    return {
      firewall: "ufw",
      description,
      commands: [
        ["ufw", "allow", `${port}/udp`, ...comment],
        ...MESH_INTERFACES.map((link) => ["ufw", "allow", "in", "on", link, ...comment]),
        ["ufw", "allow", "in", "on", BRIDGE, "to", "any", "port", "53", ...comment],
      ],
    };
  }
  if (!facts.firewalls.includes("firewalld")) {
    if (!facts.firewalls.includes("iptables")) return undefined;
    const commands = ["enable", "restart"].map((verb) => ["systemctl", verb, IPTABLES_UNIT_NAME]);
    return { firewall: "iptables", description, files: iptablesFiles(port), commands };
  }
  // firewalld keeps runtime and permanent rules separately, so both are changed. A reload would sync them, but would
  // also drop Docker's rules.
  const runtimeAndPermanent = (...argv: readonly string[]): readonly (readonly string[])[] => [
    ["firewall-cmd", "--quiet", ...argv],
    ["firewall-cmd", "--quiet", "--permanent", ...argv],
  ];
  return {
    firewall: "firewalld",
    description,
    commands: [
      ...runtimeAndPermanent(`--add-port=${port}/udp`),
      ...MESH_INTERFACES.flatMap((link) => runtimeAndPermanent("--zone=trusted", `--change-interface=${link}`)),
    ],
  };
}

const MESH_INTERFACES = ["davit-wg", "davit-vx"];
const BRIDGE = "davit0";
