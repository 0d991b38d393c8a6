// Finds a chain in the host's own nftables firewall that drops all container traffic. davit cannot overrule such a
// chain. The connectivity checks between agents do not detect the chain, because their packets never pass through the
// forward hook. Pure.

/** Returns "FAMILY TABLE CHAIN" for each IPv4 base chain on the forward hook, given the output of `nft list chains`. */
export function parseForwardChains(listing: string): readonly string[] {
  return listing.split(/^table /m).flatMap((block) => {
    const table = /^(?:ip|inet) \S+/.exec(block)?.[0];
    if (table === undefined) return [];
    const chains = block.matchAll(/chain (\S+) \{[^}]*type filter hook forward /g);
    return [...chains].map(([, chain]) => `${table} ${chain}`);
  });
}

/** The name under which nftables lists the FORWARD chain of iptables. Docker keeps its own rules in this chain. */
const IPTABLES_CHAIN = "ip filter FORWARD";

/** Describes the first chain that drops container traffic. `listings` maps chains to the output of `nft list chain`. */
export function describeDroppingChain(listings: ReadonlyMap<string, string>): string | undefined {
  const [name, droppingRules] = [...listings].find(([, listing]) => dropsContainerTraffic(listing)) ?? [];
  if (name === undefined) return undefined;
  if (name === IPTABLES_CHAIN && droppingRules?.includes("DOCKER") !== true)
    return "the iptables chain FORWARD drops the traffic of containers, because Docker's rules are missing from it (`systemctl restart docker` adds them again)";
  return `the nftables chain '${name}' drops the traffic of containers (add the rules 'iifname "davit*" accept' and 'oifname "davit*" accept' at its top)`;
}

const UNCONDITIONAL_DROP = /^(counter( packets \d+ bytes \d+)? )?(log( prefix "[^"]*")? )?(drop|reject)\b/;

/**
 * Whether the chain drops container traffic. A rule that might accept the traffic is assumed to accept it, so that a
 * working node is never reported as faulty.
 */
function dropsContainerTraffic(listing: string): boolean {
  const rules = listing.split("\n").map((line) => line.trim());
  const decisiveRule = rules.find((rule) => UNCONDITIONAL_DROP.test(rule) || mayAccept(rule));
  return decisiveRule === undefined ? listing.includes("policy drop;") : UNCONDITIONAL_DROP.test(decisiveRule);
}

/** Whether the rule might accept a new connection between two of davit's interfaces. */
function mayAccept(rule: string): boolean {
  if (rule.includes("policy ") || !/\b(accept|jump|goto|vmap|queue)\b/.test(rule)) return false;
  const states = /\bct state (\{[^}]*\}|vmap \{[^}]*\}|[a-z,]+)/.exec(rule)?.[1];
  if (states !== undefined && !states.includes("new")) return false;
  const interfaceMatches = [...rule.matchAll(/\b[io]if(?:name)? (\{[^}]*\}|"[^"]*")/g)];
  return interfaceMatches.length === 0 || interfaceMatches.some(([names]) => /"(davit|d?a?v?i?\*)/.test(names));
}

/**
 * Describes the FORWARD chain of iptables-legacy if its policy drops container traffic. nftables does not list that
 * chain. `table` is the output of `iptables-legacy -S`. A rule that might accept the traffic is assumed to accept it.
 */
export function describeDroppingLegacyChain(table: string): string | undefined {
  const lines = table.split("\n");
  const mayAcceptNew = (rule: string): boolean =>
    /^-A FORWARD (.* )?-[jg] (?!(DROP|REJECT|LOG)( |$))/.test(rule) && !/(?<!! )--(ct)?state (?!\S*NEW)/.test(rule);
  if (!lines.includes("-P FORWARD DROP") || lines.some(mayAcceptNew)) return undefined;
  const remedy = lines.includes("-N DOCKER-USER")
    ? "`systemctl restart docker` adds Docker's rules again"
    : "run `iptables-legacy -I FORWARD -i davit+ -j ACCEPT` and `iptables-legacy -I FORWARD -o davit+ -j ACCEPT`";
  return `the chain FORWARD of iptables-legacy drops the traffic of containers (${remedy})`;
}
