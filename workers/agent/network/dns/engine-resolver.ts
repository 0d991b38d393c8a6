// Renders nftables rules that redirect queries for Docker's embedded resolver (127.0.0.11) to the node's resolver. Some
// programs are configured to use that address, such as nginx with `resolver 127.0.0.11`. Docker's resolver forwards
// only the names that it does not know, and it knows all containers on the bridge, including those of other stacks.
// Pure.

/**
 * The rules need this sysctl in the container's network namespace. It lets eth0 route packets with loopback addresses.
 */
export const ROUTE_LOCALNET_PATH = "/proc/sys/net/ipv4/conf/eth0/route_localnet";
const DOCKER_RESOLVER_ADDRESS = "127.0.0.11";
const TABLE = "ip davit_names";

/**
 * Returns input for `nft -f` in a container's network namespace. The chain `ask_node` redirects queries to the node's
 * resolver before Docker's own rules run at priority -100. The chain `leave` masquerades the loopback
 * source address of those queries. The chain `keep_loopback` drops packets that arrive from outside and have a loopback
 * destination. The chain `hide_docker` drops what goes to the random ports on which Docker's resolver really listens.
 */
export function renderResolverRules(nodeResolverAddress: string): string {
  return `table ${TABLE}
delete table ${TABLE}
table ${TABLE} {
  chain keep_loopback {
    type filter hook prerouting priority -300; policy accept;
    iifname != "lo" ip daddr 127.0.0.0/8 drop
  }
  chain ask_node {
    type nat hook output priority -110; policy accept;
    ip daddr ${DOCKER_RESOLVER_ADDRESS} meta l4proto { tcp, udp } th dport 53 dnat to ${nodeResolverAddress}:53
  }
  chain hide_docker {
    type filter hook output priority filter; policy accept;
    ip daddr ${DOCKER_RESOLVER_ADDRESS} drop
  }
  chain leave {
    type nat hook postrouting priority 90; policy accept;
    ip saddr 127.0.0.0/8 ip daddr ${nodeResolverAddress} masquerade
  }
}
`;
}
