// Chooses the address at which the cluster reaches each host, and finds closed ports, before `davit init` changes
// anything. The address that the user has given may be open only to the user's machine, and a private network is
// usually quicker and free of charge. An address counts only if it shows the host key that the user's machine has seen.

import type { ErrorDetail } from "#core/base/errors.ts";
import { parseMeshEndpoint } from "#core/model/network/mesh-endpoint.ts";
import type { SshAddress } from "#core/model/records.ts";
import { formatAddress, isLoopback } from "#ssh/base/target.ts";
import { privateAddressesOf } from "#ssh/preflight/own-address.ts";
import { type Host, nodeOf, type Plan } from "./plan.ts";
import type { Probes, SshPath } from "./probes.ts";

/** The first round tests only each host's preferred address, because rate limits count every connection. */
const ROUNDS = [
  { candidateCount: 1, timeoutS: 3 },
  { candidateCount: Infinity, timeoutS: 10 },
] as const;

export type AddressChoice = Pick<Plan, "addresses"> & { readonly problems: readonly ErrorDetail[] };

type Candidate = { readonly address: SshAddress; readonly pathsFrom: Map<Host, SshPath> };
/** A host that needs an address. `sources` should reach it there. */
type Search = { readonly host: Host; readonly sources: readonly Host[]; readonly candidates: readonly Candidate[] };

export async function chooseAddresses<Listed extends Host>(
  plan: Plan<Listed>,
  meshPort: number,
  probes: Probes<Listed>,
): Promise<AddressChoice> {
  const choose = async (prefersPrivate: boolean): Promise<AddressChoice & { readonly isUdpClosed?: boolean }> => {
    const searches = plan.hosts.flatMap((host) => searchFor(host, plan, prefersPrivate) ?? []);
    await testSsh(plan, searches, probes);
    const addresses = new Map(searches.flatMap((search) => entryOf(search, plan)));
    const problems = searches.flatMap((search) => findSshProblem(search, plan));
    if (problems.length > 0) return { addresses, problems };
    const udpProblems = await testUdp({ ...plan, addresses }, meshPort, probes);
    return { addresses, problems: udpProblems, isUdpClosed: udpProblems.length > 0 };
  };
  const choice = await choose(true);
  if (choice.isUdpClosed !== true || choice.addresses.size === 0) return choice;
  // The owner may have opened the mesh's port only for the given addresses.
  const given = await choose(false);
  return given.problems.length === 0 ? given : choice;
}

/** Returns undefined for a node whose address is known to work. */
function searchFor(host: Host, { hosts, primary, cluster }: Plan, prefersPrivate: boolean): Search | undefined {
  const { facts, login, hasPrivateLogin } = host;
  const node = nodeOf(host, cluster);
  // The coordinator reaches its own node without the address.
  if (node?.edge !== undefined || (node?.presence === "ready" && host !== primary)) return undefined;
  const given = isLoopback(login.host) ? [] : [{ host: login.host, port: login.port }];
  const own = privateAddressesOf(facts, login.port);
  // Nodes that are not listed, or are added later to a single host, may be outside of the private network.
  const areAllListed = cluster?.nodes.every(({ id }) => hosts.some((each) => nodeOf(each, cluster)?.id === id)) ?? true;
  const isGivenFirst = !prefersPrivate || hasPrivateLogin || hosts.length === 1 || !areAllListed;
  const addresses = [
    ...(node === undefined ? [] : [{ port: 22, ...parseMeshEndpoint(node.address) }]),
    ...(isGivenFirst ? [...given, ...own] : [...own, ...given]),
  ];
  const unique = new Map(addresses.map((address) => [formatAddress(address), address]));
  return {
    host,
    sources: node === undefined ? hosts.filter((other) => other !== host || other === primary) : [primary],
    candidates: [...unique.values()].map((address) => ({ address, pathsFrom: new Map() })),
  };
}

async function testSsh<Listed extends Host>(
  { hosts }: Plan<Listed>,
  searches: readonly Search[],
  probes: Probes<Listed>,
): Promise<void> {
  for (const { candidateCount, timeoutS } of ROUNDS) {
    const undecided = searches.filter((search) => firstOpen(search, search.sources) === undefined);
    const testFrom = async (source: Listed): Promise<void> => {
      const servers = undecided
        .filter(({ sources }) => sources.includes(source))
        .flatMap(({ host: { hostKey }, candidates }) =>
          candidates.slice(0, candidateCount).map((each) => ({ ...each, hostKey })),
        )
        .filter(({ pathsFrom }) => (pathsFrom.get(source) ?? "closed") === "closed");
      if (servers.length === 0) return;
      const paths = await probes.ssh(source, servers, timeoutS);
      for (const [index, path] of paths.entries()) servers[index]?.pathsFrom.set(source, path);
    };
    await Promise.all(hosts.map(testFrom));
  }
}

function firstOpen({ candidates }: Search, sources: readonly Host[]): Candidate | undefined {
  return candidates.find(({ pathsFrom }) => sources.every((source) => pathsFrom.get(source) === "open"));
}

/** Only coordinators need SSH. If no address is open to all hosts, the given one is the likeliest to carry the mesh. */
function bestOf(search: Search, { primary, newStandby }: Plan): Candidate | undefined {
  const { host, sources, candidates } = search;
  const isGiven = ({ address }: Candidate): number => Number(address.host === host.login.host);
  const givenFirst = { ...search, candidates: candidates.toSorted((a, b) => isGiven(b) - isGiven(a)) };
  const coordinators = sources.filter((source) => source === primary || source === newStandby);
  return firstOpen(search, sources) ?? firstOpen(givenFirst, coordinators) ?? firstOpen(givenFirst, [primary]);
}

/** Returns nothing if the host keeps the way that it has: its stored address, or that of the user's login. */
function entryOf(search: Search, plan: Plan): readonly (readonly [string, SshAddress])[] {
  const { host, candidates } = search;
  const best = bestOf(search, plan);
  if (best === undefined) return [];
  const isUnchanged = plan.joining.includes(host)
    ? !host.hasJumpHost && formatAddress(best.address) === formatAddress(host.login)
    : best === candidates[0];
  return isUnchanged ? [] : [[host.target, best.address]];
}

/** The coordinator must reach each new host. The standby must reach it and a witness, which may be any further host. */
function findSshProblem(search: Search, plan: Plan): readonly ErrorDetail[] {
  const { host, candidates } = search;
  const { primary, newStandby, joining, hosts } = plan;
  // The join tries the jump host, or the loopback address.
  if (!joining.includes(host) || host.hasJumpHost || (host === primary && isLoopback(host.login.host))) return [];
  const best = bestOf(search, plan);
  const source = best === undefined ? primary : newStandby;
  if (source === undefined || (source === newStandby && (host === source || (host !== primary && hosts.length > 3))))
    return [];
  const paths = (best === undefined ? candidates : [best]).map(({ address, pathsFrom }) => ({
    ...address,
    path: pathsFrom.get(source),
  }));
  if (paths.some(({ path }) => path === "open" || path === "untested")) return [];
  const reasons = paths.map(({ host: at, port, path }) =>
    path === "other_key" ? `another host answers at ${at}` : `TCP port ${port} is closed at ${at}`,
  );
  return [
    {
      where: host.target,
      message: `${source.target} cannot reach its SSH server: ${reasons.join("; ") || "it has only a loopback address"}`,
      hint: "allow SSH between the hosts, in your provider's firewall and in their own. If this host limits connections (ufw limit), wait 30 s",
    },
  ];
}

/** Tests only new hosts, because a node's port is in use. */
async function testUdp<Listed extends Host>(
  { joining, addresses }: Plan<Listed>,
  port: number,
  probes: Probes<Listed>,
): Promise<readonly ErrorDetail[]> {
  if (joining.length < 2) return [];
  const names = joining.map(({ target, login }) => (addresses.get(target) ?? login).host);
  const heard = await Promise.all(joining.map((host, index) => probes.udp(host, names, index, port)));
  const misses = (listener: number, sender: number): boolean =>
    heard[sender] !== undefined && heard[listener]?.includes(sender) === false;
  return joining.flatMap(({ target }, index) => {
    const peers = names.filter((_, other) => other < index && (misses(index, other) || misses(other, index)));
    if (peers.length === 0) return [];
    return {
      where: target,
      message: `UDP port ${port} is closed between ${names[index]} and ${peers.join(", ")}`,
      hint: "allow this port between the hosts in your provider's firewall: their containers talk through it",
    };
  });
}
