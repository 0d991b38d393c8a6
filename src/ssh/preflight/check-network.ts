// Checks whether a host meets the requirements of the cluster network: ports, addresses, tools and firewall. Has no
// side effects.

import { overlaps } from "#core/base/ip-address.ts";
import { unencryptedHostProblem } from "#core/model/network/mesh-endpoint.ts";
import { DAVIT_INTERFACES } from "../base/paths.ts";
import type { HostFacts } from "./facts.ts";
import type { Finding, PreflightContext } from "./findings.ts";
import { planFirewall, planToolInstallation } from "./network-plan.ts";

/** Returns the findings of all network checks, in no particular order. */
export function checkNetwork(facts: HostFacts, context: PreflightContext): readonly Finding[] {
  return [
    ...checkAddressPool(facts, context),
    ...checkMeshPort(facts, context),
    ...checkPublishedPorts(facts, context),
    ...checkEndpoint(context),
    ...checkIpv6(facts, context),
    ...checkTools(facts),
    ...checkFirewall(facts, context),
  ];
}

function checkAddressPool(facts: HostFacts, context: PreflightContext): readonly Finding[] {
  // On a host that has already joined, service addresses are routed to the loopback interface.
  const isDavitLink = (link: string): boolean =>
    DAVIT_INTERFACES.has(link) || (link === "lo" && facts.davitInstallation.nodeFileText !== "");
  const colliding = facts.networks.filter(
    ({ interfaceName, cidr }) => !isDavitLink(interfaceName) && overlaps(cidr, context.addressPool),
  );
  const descriptions = new Set(colliding.map(({ interfaceName, cidr }) => `${cidr} on ${interfaceName}`));
  if (descriptions.size === 0) return [];
  return [
    {
      where: "addresses",
      isBlocking: true,
      message: `the cluster's address pool ${context.addressPool} overlaps with networks of the host: ${[...descriptions].join(", ")}`,
      hint: "change the networks of the host, or create a cluster with another pool (`davit init --address-pool`). The pool cannot be changed later",
    },
  ];
}

/** Checks that the UDP port of the mesh (the network between nodes) is free, unless the mesh itself uses the port. */
function checkMeshPort(facts: HostFacts, { mesh }: PreflightContext): readonly Finding[] {
  const hasMesh =
    facts.networks.some(({ interfaceName }) => interfaceName === "davit-wg") ||
    facts.davitInstallation.nodeFileText !== "";
  if (mesh.encryption === "off" || hasMesh || !facts.listeningPorts.includes(`udp/${mesh.port}`)) return [];
  return [
    {
      where: "mesh",
      isBlocking: true,
      message: `a program on the host uses UDP port ${mesh.port}, which the nodes need for their connections`,
      hint: `find it with \`ss -lnup 'sport = :${mesh.port}'\` and move that program to another port: davit uses the same port on all nodes`,
    },
  ];
}

/**
 * Checks that no program on the host uses a port that a service publishes. A deploy makes the same check. A host that
 * is already a node is skipped, because the cluster's own services use these ports there.
 */
function checkPublishedPorts(
  facts: HostFacts,
  { published: servicesByPublishedPort }: PreflightContext,
): readonly Finding[] {
  if (facts.davitInstallation.nodeFileText !== "") return [];
  return facts.listeningPorts.flatMap((listeningPort) => {
    const service = servicesByPublishedPort.get(listeningPort);
    if (service === undefined) return [];
    const [protocol = "", port = ""] = listeningPort.split("/");
    return [
      {
        where: "ports",
        isBlocking: true,
        message: `a program on the host uses port ${port}/${protocol}, which ${service} publishes on every node`,
        hint: `find the program (\`ss -${protocol === "tcp" ? "lntp" : "lnup"} 'sport = :${port}'\`) and stop or move it, or publish another port of ${service}: once the host has joined, connections to the port go to ${service}`,
      },
    ];
  });
}

function checkEndpoint({ host, mesh }: PreflightContext): readonly Finding[] {
  const message = mesh.encryption === "off" ? unencryptedHostProblem(host) : undefined;
  if (message === undefined) return [];
  return [
    {
      where: "mesh",
      isBlocking: true,
      message,
      hint: "use the host's IPv4 address or a name that resolves to it, or set the address with --endpoint",
    },
  ];
}

/** Only a warning, because those nodes may have IPv4 too, and can then begin the connection. */
function checkIpv6({ ipv6Networks }: HostFacts, { ipv6NodeNames = [] }: PreflightContext): readonly Finding[] {
  if (ipv6Networks.length > 0 || ipv6NodeNames.length === 0) return [];
  return [
    {
      where: "mesh",
      isBlocking: false,
      message: `the host has no IPv6 address, so it cannot reach ${ipv6NodeNames.join(", ")} at theirs`,
      hint: "give the host IPv6, unless those nodes have IPv4 too. `davit node check` tests the connections",
    },
  ];
}

function checkTools(facts: HostFacts): readonly Finding[] {
  const plan = planToolInstallation(facts);
  if (plan.kind !== "impossible") return [];
  return [{ where: "packages", isBlocking: true, message: plan.message, hint: plan.hint }];
}

const LIST_COMMANDS = { ufw: "ufw status", firewalld: "firewall-cmd --list-all", iptables: "iptables -S" } as const;

function checkFirewall(facts: HostFacts, { mesh }: PreflightContext): readonly Finding[] {
  const plan = planFirewall(facts, mesh);
  if (plan === undefined) return [];
  return [
    {
      where: "firewall",
      isBlocking: false,
      message: `${plan.firewall} is active on the host`,
      hint: `nothing to do: the join opens ${plan.description}, as ${plan.firewall}'s own rules (${LIST_COMMANDS[plan.firewall]})`,
    },
  ];
}
