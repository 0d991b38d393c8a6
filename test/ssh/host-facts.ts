// Provides preflight fixtures: the facts of a healthy, minimal Debian 12 host, and the cluster that it joins.

import { type HostFacts, parseFacts } from "#ssh/preflight/facts.ts";
import type { PreflightContext } from "#ssh/preflight/findings.ts";

export const CLUSTER = "c".repeat(25);
export const NOW_MS = 1_700_000_000_000;
export const context: PreflightContext = {
  clusterId: CLUSTER,
  addressPool: "10.210.0.0/16",
  published: new Map(),
  mesh: { port: 51_820, encryption: "wireguard" },
  host: "192.0.2.11",
  sshAddress: "192.0.2.11",
  nodeNamesById: new Map([["n".repeat(25), "web-1"]]),
  coordinatorTimeMs: NOW_MS + 500,
  clockUncertaintyMs: 50,
};

/** The output of the preflight script on a healthy, minimal Debian 12 host. */
const DEBIAN_12: Readonly<Record<string, string>> = {
  time: String(NOW_MS / 1_000),
  uid: "0",
  hostname: "web-1",
  os: 'PRETTY_NAME="Debian GNU/Linux 12 (bookworm)"\nVERSION_ID="12"\nID=debian',
  machine: "x86_64",
  "cpu-flags": "flags\t\t: fpu sse2 sse4_1 sse4_2",
  kernel: "6.1.0-18-amd64",
  init: "systemd\nsystemd-is-running",
  features:
    "overlay yes\nbridge yes\nveth yes\nnf_tables yes\nip_tables unknown\nvxlan yes\nbr_netfilter yes\nwireguard yes",
  cgroups: "cpuset cpu io memory hugetlb pids rdma misc",
  disk: "/var/lib 20000000\n/usr 20000000\n/etc 20000000\n/run 400000",
  memory: "MemTotal: 2000000\nMemAvailable: 1500000",
  listening: "tcp 00000000:0016\ntcp 0100007F:0277\nudp 00000000:0044\ntcp 00000000000000000000000000000000:0016",
  addresses: "lo 127.0.0.1/8\neth0 192.0.2.11/24",
  "own-address": "192.0.2.11",
  routes: "eth0 192.0.2.0/24",
  packager: "/usr/bin/apt-get",
  "dpkg-audit": "",
  "dpkg-lock": "",
  candidates: "docker.io\niptables",
  docker: "inactive",
  sshd: "allowtcpforwarding yes\nallowstreamlocalforwarding yes\ndisableforwarding no\npubkeyauthentication yes\nauthorizedkeysfile .ssh/authorized_keys .ssh/authorized_keys2",
  tools: "ip",
  firewalls: "",
  user: "",
  apparmor: "",
  node: "",
  "unit-active": "inactive",
  "unit-stale": "",
  keys: "",
  binary: "",
  end: "",
};

/** Returns the script's output for a healthy host, with these sections replaced. */
export function preflightOutput(changes: Readonly<Record<string, string>>): string {
  return Object.entries({ ...DEBIAN_12, ...changes })
    .map(([name, text]) => `=== ${name}\n${text}\n`)
    .join("");
}

/** Returns the parsed facts of a healthy host, with these sections of the output replaced. */
export function factsOf(changes: Readonly<Record<string, string>> = {}): HostFacts {
  return parseFacts(preflightOutput(changes));
}
