// Plans the rules that let davit's traffic through Docker's firewall. A packet that davit's chain accepts still passes
// through Docker's chain, which drops unknown traffic. So davit marks the packets that it accepts, and adds a rule to
// Docker's chain that accepts marked packets. Docker's native nftables backend needs no such rule: the bridge's gateway
// mode lets the traffic through. This module has no side effects; linux-host.ts reads the host's rules.

import { BRIDGE } from "../../plan/base/types.ts";
import { WIREGUARD_LINK, VXLAN_LINK } from "../base/mesh-names.ts";
import { ACCEPTED_MARK } from "./names.ts";

type OutputByProgram = Readonly<Partial<Record<IptablesProgram, string>>>;

/**
 * Docker's firewall rules on a host, listed by each iptables program in use. An entry is absent if the chain does not
 * exist.
 */
export type DockerFirewall = {
  /** The whole table `filter` of iptables-legacy, if the host uses it. */
  readonly legacyFilter?: string;
  /** Output of `-S DOCKER-USER`. */
  readonly dockerUser: OutputByProgram;
  /** Output of `-t raw -S PREROUTING`. */
  readonly prerouting: OutputByProgram;
  /**
   * Docker's chain for traffic to davit's bridge. Present only with Docker's native nftables backend (optional since
   * Docker 29).
   */
  readonly bridgeChain?: string;
};

/**
 * The iptables programs to try. Debian names the two backends explicitly, and `iptables` is an alias for one of them.
 * Other distributions may have only `iptables`.
 */
export const IPTABLES_PROGRAMS = ["iptables-nft", "iptables-legacy", "iptables"] as const;
export type IptablesProgram = (typeof IPTABLES_PROGRAMS)[number];

export type DockerAcceptPlan =
  /** Commands that add the rules to every chain that lacks them. */
  | { readonly kind: "rules"; readonly commands: readonly (readonly string[])[] }
  /** No rule can help. The bridge must be recreated, which disconnects its containers. */
  | { readonly kind: "recreateBridge" };

const MARK = `0x${ACCEPTED_MARK.toString(16)}/0x${ACCEPTED_MARK.toString(16)}`;
const ACCEPT_MARK_RULE = ["-m", "mark", "--mark", MARK, "-m", "comment", "--comment", "davit", "-j", "ACCEPT"] as const;
/** Waits for the xtables lock, which another program may hold for a while. */
const LOCK_WAIT_ARGS = ["-w", "5"] as const;

/**
 * Plans the changes to Docker's firewall. The command list is empty if the rules are in place, or if Docker has no
 * chain and so drops nothing.
 */
export function planDockerAcceptRules(firewall: DockerFirewall): DockerAcceptPlan {
  // If the bridge's mode accepts all packets, Docker's chain has a rule with the comment "UNPROTECTED".
  if (firewall.bridgeChain !== undefined && !firewall.bridgeChain.includes("UNPROTECTED"))
    return { kind: "recreateBridge" };
  const commands = programsOf(firewall.dockerUser)
    .filter((program) => !hasReachableRule(firewall.dockerUser[program] ?? ""))
    .flatMap((program) => [
      ...(firewall.dockerUser[program]?.includes(MARK) === true
        ? [[program, ...LOCK_WAIT_ARGS, "-D", "DOCKER-USER", ...ACCEPT_MARK_RULE]]
        : []),
      [program, ...LOCK_WAIT_ARGS, "-I", "DOCKER-USER", ...ACCEPT_MARK_RULE],
    ]);
  return { kind: "rules", commands: [...commands, ...planPeerAcceptRules(firewall.prerouting)] };
}

/**
 * Plans rules that accept packets from other nodes. Docker 28 and later drops packets to a container unless they arrive
 * through its bridge or the bridge's mode allows them. A bridge from an older Docker lacks that mode and stays in use
 * after a Docker upgrade.
 */
function planPeerAcceptRules(prerouting: OutputByProgram): readonly (readonly string[])[] {
  return programsOf(prerouting).flatMap((program) => {
    const rules = (prerouting[program] ?? "").split("\n");
    const dropIndex = rules.findIndex((rule) => rule.includes(`! -i ${BRIDGE} -j DROP`));
    if (dropIndex === -1) return [];
    return PEER_LINKS.filter((link) => !rules.slice(0, dropIndex).some((rule) => isLinkAcceptRule(rule, link))).map(
      (link) => [program, ...LOCK_WAIT_ARGS, "-t", "raw", "-I", "PREROUTING", ...linkAcceptRule(link)],
    );
  });
}

/** Returns the commands that remove davit's rules from Docker's firewall. */
export function planDockerRuleRemoval(firewall: DockerFirewall): readonly (readonly string[])[] {
  return [
    ...programsOf(firewall.dockerUser)
      .filter((program) => firewall.dockerUser[program]?.includes(MARK) === true)
      .map((program) => [program, ...LOCK_WAIT_ARGS, "-D", "DOCKER-USER", ...ACCEPT_MARK_RULE]),
    ...programsOf(firewall.prerouting).flatMap((program) => {
      const rules = (firewall.prerouting[program] ?? "").split("\n");
      return PEER_LINKS.filter((link) => rules.some((rule) => isLinkAcceptRule(rule, link))).map((link) => [
        program,
        ...LOCK_WAIT_ARGS,
        "-t",
        "raw",
        "-D",
        "PREROUTING",
        ...linkAcceptRule(link),
      ]);
    }),
  ];
}

/** The interfaces through which other nodes reach this node's containers. */
const PEER_LINKS = [WIREGUARD_LINK, VXLAN_LINK] as const;

function linkAcceptRule(link: string): readonly string[] {
  return ["-i", link, "-m", "comment", "--comment", "davit", "-j", "ACCEPT"];
}

function isLinkAcceptRule(rule: string, link: string): boolean {
  return rule.startsWith(`-A PREROUTING ${linkAcceptRule(link).join(" ")}`);
}

/**
 * Returns the programs that listed the chain. Leaves out `iptables` if others did too, because it is an alias for one
 * of them.
 */
function programsOf(outputs: OutputByProgram): readonly IptablesProgram[] {
  const available = IPTABLES_PROGRAMS.filter((program) => outputs[program] !== undefined);
  return available.length > 1 ? available.filter((program) => program !== "iptables") : available;
}

/**
 * Whether davit's rule exists and precedes Docker's RETURN rule. If a user has put a drop rule before davit's rule,
 * that is intentional and is left alone.
 */
function hasReachableRule(chain: string): boolean {
  const rules = chain.split("\n").filter((line) => line.startsWith("-A "));
  const ruleIndex = rules.findIndex((line) => line.includes(MARK));
  const returnIndex = rules.findIndex((line) => line.trim() === "-A DOCKER-USER -j RETURN");
  return ruleIndex >= 0 && (returnIndex < 0 || ruleIndex < returnIndex);
}
