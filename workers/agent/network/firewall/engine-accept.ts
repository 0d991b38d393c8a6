// Plans the rules that make Docker's firewall accept the packets that davit's chains have accepted. An accept in one
// base chain is not final, and Docker drops unknown traffic, so davit marks accepted packets and adds a rule for that
// mark to Docker's chain. With Docker's native nftables backend, the bridge's gateway mode does this instead. Pure:
// linux-host.ts reads the host's rules.

import { BRIDGE } from "../../plan/types.ts";
import { MESH_LINK, TUNNEL_LINK } from "../mesh/names.ts";
import { PASSED_MARK } from "./names.ts";

type Listed = Readonly<Partial<Record<IptablesProgram, string>>>;

/**
 * Docker's firewall rules on a host, listed by each iptables program in use. An entry is absent if the chain does not
 * exist.
 */
export type EngineFirewall = {
  /** Output of `-S DOCKER-USER`. */
  readonly dockerUser: Listed;
  /** Output of `-t raw -S PREROUTING`. */
  readonly prerouting: Listed;
  /**
   * Docker's chain for traffic to davit's bridge. Present only with Docker's native nftables backend (optional since
   * Docker 29).
   */
  readonly bridgeChain?: string;
};

/**
 * Debian names the two backends explicitly, and `iptables` is an alias for one of them. Other distributions may have
 * only `iptables`.
 */
export const IPTABLES_PROGRAMS = ["iptables-nft", "iptables-legacy", "iptables"] as const;
export type IptablesProgram = (typeof IPTABLES_PROGRAMS)[number];

export type EngineAccept =
  /** Commands that add the rules to every chain that lacks them. */
  | { readonly kind: "rules"; readonly commands: readonly (readonly string[])[] }
  /** No rule can help. The bridge must be recreated, which disconnects its containers. */
  | { readonly kind: "newBridge" };

const MARK = `0x${PASSED_MARK.toString(16)}/0x${PASSED_MARK.toString(16)}`;
const RULE = ["-m", "mark", "--mark", MARK, "-m", "comment", "--comment", "davit", "-j", "ACCEPT"] as const;
/** Waits for the xtables lock, which another program may hold for a while. */
const WAIT = ["-w", "5"] as const;

/**
 * Plans the changes to Docker's firewall. The command list is empty if the rules are in place, or if Docker has no
 * chain and so drops nothing.
 */
export function planEngineAccept(found: EngineFirewall): EngineAccept {
  if (found.bridgeChain !== undefined && !found.bridgeChain.includes("UNPROTECTED")) return { kind: "newBridge" };
  const commands = programsOf(found.dockerUser)
    .filter((program) => !isFirst(found.dockerUser[program] ?? ""))
    .flatMap((program) => [
      ...(found.dockerUser[program]?.includes(MARK) === true ? [[program, ...WAIT, "-D", "DOCKER-USER", ...RULE]] : []),
      [program, ...WAIT, "-I", "DOCKER-USER", ...RULE],
    ]);
  return { kind: "rules", commands: [...commands, ...planDirectAccept(found.prerouting)] };
}

/**
 * Docker 28 and later drops packets that reach a container through any interface but its bridge, unless the bridge was
 * created with a mode that allows them. A bridge created by an older Docker lacks that mode and stays in use after a
 * Docker upgrade.
 */
function planDirectAccept(prerouting: Listed): readonly (readonly string[])[] {
  return programsOf(prerouting).flatMap((program) => {
    const rules = (prerouting[program] ?? "").split("\n");
    const dropAt = rules.findIndex((rule) => rule.includes(`! -i ${BRIDGE} -j DROP`));
    if (dropAt === -1) return [];
    return LINKS.filter((link) => !rules.slice(0, dropAt).some((rule) => isAcceptOf(rule, link))).map((link) => [
      program,
      ...WAIT,
      "-t",
      "raw",
      "-I",
      "PREROUTING",
      ...acceptOf(link),
    ]);
  });
}

/** Returns the commands that remove davit's rules from Docker's firewall. */
export function planEngineForget(found: EngineFirewall): readonly (readonly string[])[] {
  return [
    ...programsOf(found.dockerUser)
      .filter((program) => found.dockerUser[program]?.includes(MARK) === true)
      .map((program) => [program, ...WAIT, "-D", "DOCKER-USER", ...RULE]),
    ...programsOf(found.prerouting).flatMap((program) => {
      const rules = (found.prerouting[program] ?? "").split("\n");
      return LINKS.filter((link) => rules.some((rule) => isAcceptOf(rule, link))).map((link) => [
        program,
        ...WAIT,
        "-t",
        "raw",
        "-D",
        "PREROUTING",
        ...acceptOf(link),
      ]);
    }),
  ];
}

/** The interfaces through which other nodes reach this node's containers. */
const LINKS = [MESH_LINK, TUNNEL_LINK] as const;

function acceptOf(link: string): readonly string[] {
  return ["-i", link, "-m", "comment", "--comment", "davit", "-j", "ACCEPT"];
}

function isAcceptOf(rule: string, link: string): boolean {
  return rule.startsWith(`-A PREROUTING ${acceptOf(link).join(" ")}`);
}

/**
 * Returns the programs that listed the chain. Leaves out `iptables` if others did too, because it is an alias for one
 * of them.
 */
function programsOf(listed: Listed): readonly IptablesProgram[] {
  const there = IPTABLES_PROGRAMS.filter((program) => listed[program] !== undefined);
  return there.length > 1 ? there.filter((program) => program !== "iptables") : there;
}

/**
 * Whether davit's rule exists and precedes Docker's RETURN rule. A user's drop rule before davit's is intentional, so
 * it is no reason to move the rule.
 */
function isFirst(chain: string): boolean {
  const rules = chain.split("\n").filter((line) => line.startsWith("-A "));
  const ours = rules.findIndex((line) => line.includes(MARK));
  const end = rules.findIndex((line) => line.trim() === "-A DOCKER-USER -j RETURN");
  return ours >= 0 && (end < 0 || ours < end);
}
