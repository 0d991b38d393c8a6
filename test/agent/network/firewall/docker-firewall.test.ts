// Tests the rules that make Docker's firewall accept davit's packets, for each of Docker's firewall backends.

import { describe, expect, test } from "vitest";
import { planDockerAcceptRules, planDockerRuleRemoval } from "#workers/agent/network/firewall/docker-firewall.ts";

const DAVIT_RULE = "-A DOCKER-USER -m mark --mark 0x20000/0x20000 -m comment --comment davit -j ACCEPT";
const EMPTY = "-N DOCKER-USER\n";
const NONE = { dockerUser: {}, prerouting: {} };
const RULE = [
  "DOCKER-USER",
  "-m",
  "mark",
  "--mark",
  "0x20000/0x20000",
  "-m",
  "comment",
  "--comment",
  "davit",
  "-j",
  "ACCEPT",
];

describe("Docker with the iptables backend", () => {
  test.each([["iptables-nft"], ["iptables-legacy"], ["iptables"]] as const)(
    "davit inserts its accept rule with %s when that program has the DOCKER-USER chain",
    (program) => {
      const accept = planDockerAcceptRules({ ...NONE, dockerUser: { [program]: EMPTY } });
      expect(accept).toEqual({ kind: "rules", commands: [[program, "-w", "5", "-I", ...RULE]] });
    },
  );

  test("when both iptables backends have a DOCKER-USER chain, davit inserts its accept rule once into each, and not again through the iptables alias", () => {
    const accept = planDockerAcceptRules({
      ...NONE,
      dockerUser: { "iptables-nft": EMPTY, "iptables-legacy": `${EMPTY}-A DOCKER-USER -j RETURN\n`, iptables: EMPTY },
    });
    const programs = accept.kind === "rules" ? accept.commands.map(([program]) => program) : [];
    expect(programs).toEqual(["iptables-nft", "iptables-legacy"]);
  });

  test("no iptables command is planned when the DOCKER-USER chain already has davit's accept rule", () => {
    const dockerUser = { "iptables-nft": `${EMPTY}${DAVIT_RULE}\n-A DOCKER-USER -j RETURN\n` };
    expect(planDockerAcceptRules({ ...NONE, dockerUser })).toEqual({ kind: "rules", commands: [] });
  });

  test("davit's accept rule is moved to the top of DOCKER-USER if it follows the RETURN rule, but not if it follows a user's rule", () => {
    const behind = planDockerAcceptRules({
      ...NONE,
      dockerUser: { iptables: `${EMPTY}-A DOCKER-USER -j RETURN\n${DAVIT_RULE}\n` },
    });
    const verbs = behind.kind === "rules" ? behind.commands.map((argv) => argv[3]) : [];
    expect(verbs).toEqual(["-D", "-I"]);
    const first = `${EMPTY}-A DOCKER-USER -s 203.0.113.0/24 -j DROP\n${DAVIT_RULE}\n`;
    expect(planDockerAcceptRules({ ...NONE, dockerUser: { iptables: first } })).toEqual({
      kind: "rules",
      commands: [],
    });
  });

  test("no accept rule is added or removed when Docker has no DOCKER-USER chain", () => {
    expect(planDockerAcceptRules({ ...NONE, dockerUser: {} })).toEqual({ kind: "rules", commands: [] });
    expect(planDockerRuleRemoval({ ...NONE, dockerUser: {} })).toEqual([]);
  });

  test("when a node leaves the cluster, davit's accept rule is removed only from the iptables backend that has it", () => {
    const dockerUser = {
      "iptables-nft": `${EMPTY}${DAVIT_RULE}\n`,
      "iptables-legacy": EMPTY,
      iptables: `${EMPTY}${DAVIT_RULE}\n`,
    };
    expect(planDockerRuleRemoval({ ...NONE, dockerUser })).toEqual([["iptables-nft", "-w", "5", "-D", ...RULE]]);
  });
});

describe("Docker 28 with containers that an older Docker started", () => {
  const drop = "-A PREROUTING -d 10.210.1.10/32 ! -i davit0 -j DROP\n";
  const accept = (link: string): string => `-A PREROUTING -i ${link} -m comment --comment davit -j ACCEPT\n`;
  const rule = (verb: string, link: string): readonly string[] =>
    `iptables-nft -w 5 -t raw ${verb} PREROUTING -i ${link} -m comment --comment davit -j ACCEPT`.split(" ");
  const commandsFor = (rules: string): unknown => {
    const plan = planDockerAcceptRules({ ...NONE, prerouting: { "iptables-nft": `-P PREROUTING ACCEPT\n${rules}` } });
    return plan.kind === "rules" ? plan.commands : plan;
  };

  test("packets from the mesh interfaces are accepted before Docker 28's PREROUTING rules can drop them", () => {
    expect(commandsFor(drop)).toEqual([rule("-I", "davit-wg"), rule("-I", "davit-vx")]);
    expect(commandsFor(accept("davit-vx") + drop)).toEqual([rule("-I", "davit-wg")]);
    expect(commandsFor(accept("davit-vx") + accept("davit-wg") + drop)).toEqual([]);
  });

  test("no PREROUTING rule is added when Docker's drop rules concern only networks that are not davit's", () => {
    expect(commandsFor("-A PREROUTING -d 172.18.0.2/32 ! -i br-1f -j DROP\n")).toEqual([]);
  });

  test("when a node leaves the cluster, davit's PREROUTING accept rules are removed", () => {
    const prerouting = { "iptables-nft": accept("davit-vx") + accept("davit-wg") };
    expect(planDockerRuleRemoval({ ...NONE, prerouting })).toEqual([rule("-D", "davit-wg"), rule("-D", "davit-vx")]);
  });
});

/** The output of `nft list chain` for Docker 29's docker-bridges table, as recorded in moby's own tests. */
const CHAIN = (last: string): string => `table ip docker-bridges {
	chain filter-forward-in__davit0 {
		ct state established,related counter packets 0 bytes 0 accept
		iifname "davit0" counter packets 0 bytes 0 accept comment "ICC"
		counter packets 0 bytes 0 ${last}
	}
}
`;

describe("Docker with the nftables backend", () => {
  test("no command is planned when Docker's nftables chain for the bridge already accepts all packets", () => {
    const bridgeChain = CHAIN('accept comment "UNPROTECTED"');
    expect(planDockerAcceptRules({ ...NONE, bridgeChain })).toEqual({ kind: "rules", commands: [] });
  });

  test("a new bridge is required when Docker's nftables chain drops packets from other nodes, as it does for bridges of an older Docker", () => {
    const bridgeChain = CHAIN('drop comment "UNPUBLISHED PORT DROP"');
    expect(planDockerAcceptRules({ ...NONE, bridgeChain })).toEqual({ kind: "recreateBridge" });
  });
});
