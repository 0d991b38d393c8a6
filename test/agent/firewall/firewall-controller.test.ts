// Tests the firewall controller against a fake host. The host accepts rules as nft would, and tests can remove its
// tables and chains.

import { beforeEach, describe, expect, test } from "vitest";
import type { Log } from "../../../src/ports/log.ts";
import type { NetworkView } from "../../../src/ports/node-network.ts";
import { Conntrack } from "../../../workers/agent/network/firewall/conntrack.ts";
import type { DockerFirewall } from "../../../workers/agent/network/firewall/docker-firewall.ts";
import type { FirewallHost, RuleWatcher } from "../../../workers/agent/network/firewall/firewall-host.ts";
import { describeDroppingChain, parseForwardChains } from "../../../workers/agent/network/firewall/forward-filter.ts";
import { FirewallController } from "../../../workers/agent/network/firewall/firewall-controller.ts";
import { planFirewall } from "../../../workers/agent/network/firewall/plan-firewall.ts";
import { ANTI_SPOOFING_TABLE } from "../../../workers/agent/network/firewall/anti-spoofing-rules.ts";
import { AntiSpoofing, type BridgePortHost } from "../../../workers/agent/network/firewall/anti-spoofing.ts";
import { FIREWALL_TABLE } from "../../../workers/agent/network/firewall/names.ts";
import { renderRuleset } from "../../../workers/agent/network/firewall/ruleset.ts";
import { FakeClock, settle } from "../../fakes/fake-clock.ts";
import { endpoint, FACTS, service, viewOf } from "./views.ts";

/** Simulates the kernel's nftables tables, Docker's DOCKER-USER chain and a bridge with ports. */
class FakeHost implements FirewallHost {
  readonly loads: string[] = [];
  readonly done: string[] = [];
  isThere = false;
  isBridged = true;
  bridgeNumber: string | undefined = "5";
  portsWithoutHairpin = 0;
  chain = "-N DOCKER-USER\n";
  bridgeChain: string | undefined;
  timeoutFault: string | undefined;
  onChange: () => void = () => undefined;

  loadRules(rules: string): Promise<string | undefined> {
    this.loads.push(rules);
    const isWhole = rules.startsWith("table ip davit\n");
    if (!isWhole && !this.isThere) return Promise.resolve("No such file or directory");
    if (isWhole) this.isThere = rules.includes("{");
    return Promise.resolve(undefined);
  }
  arePortsThere = true;
  listTables = (): Promise<ReadonlySet<string>> =>
    Promise.resolve(
      new Set([...(this.isThere ? [FIREWALL_TABLE] : []), ...(this.arePortsThere ? [ANTI_SPOOFING_TABLE] : [])]),
    );
  requireBridgeFiltering(): Promise<void> {
    return this.isBridged ? Promise.resolve() : Promise.reject(new Error("bridge-nf-call-iptables is not 1"));
  }
  bridgeIndex = (): Promise<string | undefined> => Promise.resolve(this.bridgeNumber);
  configureInterfaces(_places: unknown, hasBridge: boolean): Promise<void> {
    this.done.push(hasBridge ? `prepare bridge ${this.bridgeNumber}` : "prepare links");
    return Promise.resolve();
  }
  removeServiceRoute(): Promise<void> {
    this.done.push("forget bridge");
    return Promise.resolve();
  }
  isBridgeUp = true;
  setBridgeUp(): Promise<boolean> {
    const wasDown = !this.isBridgeUp;
    this.isBridgeUp = true;
    return Promise.resolve(wasDown);
  }
  enableHairpinMode(): Promise<void> {
    this.portsWithoutHairpin = 0;
    return Promise.resolve();
  }
  shortenConntrackTimeouts = (): Promise<string | undefined> => Promise.resolve(this.timeoutFault);
  forwardChain = "";
  readForwardChains = (): Promise<ReadonlyMap<string, string>> =>
    Promise.resolve(new Map([["inet filter forward", this.forwardChain]]));
  /** The default route is on `eth0`, a spare one on `wlan0`, the node's address on `eth1.7`, and a LAN on `eth2`. */
  routeTable = [
    "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT",
    "wlan0\t00000000\t0101A8C0\t0003\t0\t0\t600\t00000000\t0\t0\t0",
    "eth0\t00000000\t016433C6\t0003\t0\t0\t100\t00000000\t0\t0\t0",
    "eth1.7\t000200C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0",
    "eth2\t0000000A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0",
  ].join("\n");
  readRouteTable = (): Promise<string> => Promise.resolve(this.routeTable);
  linksWithoutForwarding = new Set<string>();
  isForwardingOff = (link: string): Promise<boolean> => Promise.resolve(this.linksWithoutForwarding.has(link));
  enableForwarding = (link: string): Promise<boolean> => Promise.resolve(this.linksWithoutForwarding.delete(link));
  legacyFilter = "";
  readDockerFirewall(): Promise<DockerFirewall> {
    const bridge = this.bridgeChain === undefined ? {} : { bridgeChain: this.bridgeChain };
    return Promise.resolve({
      dockerUser: { "iptables-nft": this.chain },
      prerouting: {},
      legacyFilter: this.legacyFilter,
      ...bridge,
    });
  }
  runOrThrow(_: string, argv: readonly string[]): Promise<void> {
    const rule = `-A ${argv.slice(4).join(" ")}\n`;
    this.chain = argv[3] === "-D" ? this.chain.replace(rule, "") : this.chain + rule;
    return Promise.resolve();
  }
  readonly ruleWatcher = {
    changeCount: undefined as number | undefined,
    foreignEditCount: 0,
    close: () => (this.onChange = () => undefined),
  };
  watchRules(onChange: () => void): RuleWatcher {
    this.onChange = onChange;
    return this.ruleWatcher;
  }
  onBridge: () => void = () => undefined;
  watchBridge(onChange: () => void): { close(): void } {
    this.onBridge = onChange;
    return { close: () => (this.onBridge = () => undefined) };
  }
}

const warnings: string[] = [];
const log: Log = {
  debug: () => undefined,
  info: () => undefined,
  warn: (message, fields) => void warnings.push(`${message} ${String(fields?.["reason"] ?? fields?.["said"] ?? "")}`),
  error: () => undefined,
  with: () => log,
};

/** The tracked connections, as lines of `conntrack -L`, and the conntrack calls so far. */
let flows = "";
let asked: string[] = [];
let isProgramBroken = false;
let onDeletion: (() => void) | undefined;
const conntrack = new Conntrack((argv) => {
  asked.push(argv.slice(1).join(" "));
  if (argv[1] === "-D") onDeletion?.();
  if (isProgramBroken) return Promise.resolve({ exitCode: 127, stdout: "", stderr: "spawn conntrack ENOENT" });
  const protocol = argv[argv.indexOf("-p") + 1];
  const isOfState = !argv.includes("--state") || flows.includes(" SYN_SENT ");
  const isListed = argv[1] === "-L" && isOfState && (!argv.includes("-p") || flows.startsWith(`${protocol} `));
  return Promise.resolve({ exitCode: 0, stdout: isListed ? flows : "", stderr: "" });
});

/** State of the fake bridge, which starts without ports, and the anti-spoofing rules loaded so far. */
let portLoads: string[] = [];
let ports: ReadonlyMap<string, number> = new Map();
let members: BridgePortHost["connectedContainers"];
const portHost: BridgePortHost = {
  ports: () => Promise.resolve(ports),
  connectedContainers: () => members(),
  hostInterfaceIndex: () => Promise.resolve(undefined),
  loadRules: (rules) => {
    portLoads.push(rules);
    return Promise.resolve(undefined);
  },
};

let bridgeRepair: { fault: string | undefined; reconcile: () => Promise<boolean> };
let host: FakeHost;
let clock: FakeClock;
let part: FirewallController;

beforeEach(() => {
  host = new FakeHost();
  clock = new FakeClock();
  flows = "";
  asked = [];
  onDeletion = undefined;
  isProgramBroken = false;
  portLoads = [];
  ports = new Map();
  members = () => Promise.resolve([]);
  warnings.length = 0;
  bridgeRepair = { fault: undefined, reconcile: () => Promise.resolve(false) };
  part = newController();
});

function newController(): FirewallController {
  const guard = new AntiSpoofing(portHost, log);
  return new FirewallController({
    host,
    clock,
    log,
    conntrack,
    antiSpoofing: guard,
    bridgeRepair,
    resolveUnderlayAddresses: () => Promise.resolve(FACTS.underlayAddresses),
  });
}

function viewWith(...addresses: readonly string[]): NetworkView {
  return viewOf([
    service(
      1,
      "web",
      addresses.map((address) => endpoint(address)),
    ),
  ]);
}

describe("applying a network view", () => {
  test("the firewall loads its whole nftables table first, then only differences, and nothing if the configuration is unchanged", async () => {
    const view = viewWith("10.210.1.10");
    await part.apply(view);
    expect(host.loads).toEqual([renderRuleset(planFirewall(view, FACTS))]);
    await part.apply(structuredClone(view));
    expect(host.loads).toHaveLength(1);
    await part.apply(viewWith("10.210.1.10", "10.210.2.10"));
    expect(host.loads[1]).toContain("add element ip davit network.front { 10.210.2.10 }");
    expect(host.loads[1]).not.toContain("delete table");
  });

  test("the firewall reloads the whole table when nft rejects an incremental update", async () => {
    await part.apply(viewWith("10.210.1.10"));
    host.isThere = false;
    const view = viewWith("10.210.1.10", "10.210.2.10");
    await part.apply(view);
    expect(host.loads.slice(2)).toEqual([renderRuleset(planFirewall(view, FACTS))]);
  });

  test("the firewall adds its accept rule to Docker's chain only once", async () => {
    await part.apply(viewWith("10.210.1.10"));
    await part.apply(viewWith("10.210.2.10"));
    expect(host.chain.match(/0x20000/g)).toHaveLength(2);
  });

  test("a firewall update fails on a bridge created by an older Docker, and succeeds after the bridge is recreated", async () => {
    host.bridgeChain = 'counter drop comment "UNPUBLISHED PORT DROP"';
    await expect(part.apply(viewWith("10.210.1.10"))).rejects.toThrow("an older Docker created the network davit0");
    host.bridgeChain = 'counter accept comment "UNPROTECTED"';
    await part.apply(viewWith("10.210.1.10"));
  });

  test("the firewall fails without loading rules when bridged packets bypass netfilter", async () => {
    host.isBridged = false;
    await expect(part.apply(viewWith("10.210.1.10"))).rejects.toThrow("bridge-nf-call-iptables");
    expect(host.loads).toEqual([]);
  });

  test("after a firewall update fails, the next update is still applied", async () => {
    const { node } = viewWith();
    await expect(
      part.apply({ ...viewWith(), node: { ...node, nodeId: "other" as typeof node.nodeId } }),
    ).rejects.toThrow("routes do not include node n1 yet");
    await part.apply(viewWith("10.210.1.10"));
    expect(host.isThere).toBe(true);
  });
});

describe("repair of rules and settings that other programs remove", () => {
  test("the firewall restores its table when another program deletes it", async () => {
    await part.apply(viewWith("10.210.1.10"));
    await clock.advance(2_000);
    host.isThere = false;
    host.onChange();
    await clock.advance(0);
    expect(host.isThere).toBe(true);
    expect(host.loads[1]).toBe(host.loads[0]);
  });

  test("the firewall loads both of its tables again, once, when another program edits one", async () => {
    await part.apply(viewWith("10.210.1.10"));
    await clock.advance(2_000);
    host.ruleWatcher.foreignEditCount += 1;
    for (let event = 0; event < 2; event++) {
      host.onChange();
      await settle();
      await clock.advance(3_000);
    }
    expect([host.loads, portLoads.length]).toEqual([[host.loads[0], host.loads[0]], 2]);
  });

  test("when davit's nftables table is deleted right after loading, the firewall restores it after a delay and ignores events caused by its own changes", async () => {
    await part.apply(viewWith("10.210.1.10"));
    host.isThere = false;
    host.onChange();
    await clock.advance(0);
    expect(host.isThere).toBe(false);
    await clock.advance(2_000);
    expect(host.isThere).toBe(true);
  });

  test("the next firewall update restores a deleted nftables table and Docker rule, even without a configuration change or a kernel event", async () => {
    await part.apply(viewWith("10.210.1.10"));
    host.isThere = false;
    host.chain = "-N DOCKER-USER\n";
    await clock.advance(10_000);
    await part.apply(viewWith("10.210.1.10"));
    expect(host.isThere).toBe(true);
    expect(host.chain).toContain("0x20000");
  });

  test("a deleted rule in Docker's chain is restored without reloading davit's table", async () => {
    await part.apply(viewWith("10.210.1.10"));
    await clock.advance(2_000);
    host.chain = "-N DOCKER-USER\n";
    host.onChange();
    await clock.advance(0);
    expect(host.chain).toContain("0x20000");
    expect(host.loads).toHaveLength(1);
  });

  test("when davit's bridge is recreated, the firewall configures it again as soon as the kernel reports the new bridge", async () => {
    host.bridgeNumber = undefined;
    await part.apply(viewWith("10.210.1.10"));
    expect(host.done).toEqual(["prepare links"]);
    host.done.length = 0;
    host.bridgeNumber = "6";
    host.onBridge();
    await clock.advance(0);
    expect(host.done).toEqual(["prepare bridge 6"]);
    host.bridgeNumber = "7";
    host.onBridge();
    await clock.advance(0);
    expect(host.done).toEqual(["prepare bridge 6", "prepare bridge 7"]);
  });

  test("a deleted anti-spoofing table is restored without reloading the main table", async () => {
    await part.apply(viewWith("10.210.1.10"));
    await clock.advance(500);
    expect(portLoads).toHaveLength(1);
    host.arePortsThere = false;
    await clock.advance(5_000);
    host.onChange();
    await settle();
    await clock.advance(500);
    expect([portLoads.length, host.loads.length]).toEqual([2, 1]);
  });

  test("when another program sets davit's bridge down, the agent sets it up again and logs a warning", async () => {
    await part.apply(viewWith("10.210.1.10"));
    host.isBridgeUp = false;
    host.onBridge();
    await clock.advance(0);
    expect(host.isBridgeUp).toBe(true);
    expect(warnings.at(-1)).toContain("set the bridge davit0 down");
  });

  test("after a repair of the bridge, the firewall configures it again and reports a remaining fault at once", async () => {
    let rechecks = 0;
    part.watch(() => rechecks++);
    await part.apply(viewWith("10.210.1.10"));
    Object.assign(bridgeRepair, { fault: "the bridge was deleted", reconcile: () => Promise.resolve(true) });
    host.onBridge();
    await settle();
    expect(host.done).toEqual(["prepare bridge 5", "prepare bridge 5"]);
    expect([rechecks, part.fatalError]).toEqual([1, "the bridge was deleted"]);
  });

  test("forwarding is switched on again for davit's own interfaces, reported for those with the node's traffic, and left alone for others", async () => {
    host.linksWithoutForwarding = new Set(["davit0", "davit-wg", "wlan0", "eth2"]);
    await part.apply(viewOf([]));
    expect([[...host.linksWithoutForwarding], part.fatalError]).toEqual([["wlan0", "eth2"], undefined]);
    host.linksWithoutForwarding = new Set(["eth0", "eth1.7"]);
    await part.apply(viewOf([]));
    expect(host.linksWithoutForwarding.size).toBe(2);
    expect(part.fatalError).toContain("'sysctl -w net.ipv4.conf.eth0.forwarding=1 net.ipv4.conf.eth1/7.forwarding=1'");
    host.linksWithoutForwarding.clear();
    await part.apply(viewOf([]));
    expect(part.fatalError).toBeUndefined();
  });

  test("a new bridge port gets hairpin mode immediately, or within 30 seconds if the kernel event is missed", async () => {
    await part.apply(viewWith("10.210.1.10"));
    await clock.advance(120_000);
    host.portsWithoutHairpin = 1;
    host.onBridge();
    await clock.advance(0);
    expect(host.portsWithoutHairpin).toBe(0);
    await clock.advance(120_000);
    host.portsWithoutHairpin = 1;
    await clock.advance(30_000);
    expect(host.portsWithoutHairpin).toBe(0);
  });

  test("when a bridge port's container is unknown, the firewall asks Docker for it twice a second, and stops when the port disappears", async () => {
    let questions = 0;
    members = async () => {
      questions++;
      return [];
    };
    ports = new Map([["veth1a", 12]]);
    await part.apply(viewWith("10.210.1.10"));
    await clock.advance(10_000);
    expect(questions).toBe(20);
    ports = new Map();
    await clock.advance(600_000);
    expect(questions).toBe(20);
  });
});

describe("cleanup of tracked connections", () => {
  const toFirst =
    "udp 17 29 src=192.0.2.9 dst=192.0.2.1 sport=5000 dport=9000 src=10.210.1.10 dst=192.0.2.9 sport=9000 dport=5000\n";

  test("UDP connections to a draining endpoint are deleted, even if the agent was down when the draining began", async () => {
    flows = toFirst;
    await part.apply(viewWith("10.210.1.10", "10.210.2.10"));
    expect(asked.filter((call) => call.startsWith("-D"))).toEqual([]);
    const withdrawn = viewOf([
      service(1, "web", [endpoint("10.210.1.10", { standing: "out" }), endpoint("10.210.2.10")]),
    ]);
    await part.apply(withdrawn);
    await settle();
    expect(asked.filter((call) => call.startsWith("-D"))).toEqual(["-D -p udp --reply-src 10.210.1.10"]);
    asked = [];
    await newController().apply(withdrawn);
    await settle();
    expect(asked.filter((call) => call.startsWith("-D"))).toEqual(["-D -p udp --reply-src 10.210.1.10"]);
  });

  const attempt = (port: number): string =>
    `tcp 6 119 SYN_SENT src=192.0.2.9 dst=192.0.2.1 sport=${port} dport=80 [UNREPLIED] src=10.210.1.10 dst=192.0.2.9 sport=80 dport=${port}\n`;

  test("a firewall update completes only after unanswered TCP connections to a removed endpoint are deleted, because that task may be stopped next", async () => {
    await part.apply(viewWith("10.210.1.10", "10.210.2.10"));
    await settle();
    flows = attempt(5_000) + attempt(5_001);
    let isSaid = false;
    const applied = part.apply(viewWith("10.210.2.10")).then(() => (isSaid = true));
    await settle();
    expect([isSaid, asked.filter((call) => call.startsWith("-D"))]).toEqual([false, []]);
    // Port 5000 got an answer, and port 5002 is a new attempt.
    flows = attempt(5_001) + attempt(5_002);
    await clock.advance(250);
    await applied;
    expect(asked.filter((call) => call.startsWith("-D") && call.includes("--orig-src"))).toEqual([
      "-D -p tcp --state SYN_SENT --orig-src 192.0.2.9 --orig-dst 192.0.2.1 --sport 5001 --dport 80",
    ]);
  });

  test("the firewall drops replies to a connection attempt only while deleting the attempt's conntrack entry, and stops dropping them even if the deletion fails", async () => {
    await part.apply(viewWith("10.210.1.10", "10.210.2.10"));
    await settle();
    flows = attempt(5_000);
    const applied = part.apply(viewWith("10.210.2.10"));
    await settle();
    let loadAtDeletion: string | undefined;
    onDeletion = () => {
      loadAtDeletion = host.loads.at(-1);
      isProgramBroken = true;
    };
    await clock.advance(250);
    await applied;
    const element = "element ip davit abandoned { 10.210.1.10 . 80 . 192.0.2.9 . 5000 }\n";
    expect([loadAtDeletion, host.loads.at(-1)]).toEqual([`add ${element}`, `delete ${element}`]);
  });

  test("when conntrack fails, the firewall still applies the new rules and logs a warning", async () => {
    await part.apply(viewWith("10.210.1.10", "10.210.2.10"));
    await settle();
    isProgramBroken = true;
    await part.apply(viewWith("10.210.2.10"));
    await settle();
    expect(host.loads.at(-1)).toContain("delete element ip davit network.front { 10.210.1.10 }");
    expect(warnings).toHaveLength(2);
    expect(warnings.every((warning) => warning.includes("cannot close connections"))).toBe(true);
  });

  test("when a task's IP address is released, the firewall deletes its open connections, because another task may get that address", async () => {
    flows = ["ESTABLISHED", "TIME_WAIT", "CLOSE"]
      .map((state) => toFirst.replace("udp 17 29", `tcp 6 29 ${state}`))
      .join("");
    await part.apply(viewWith("10.210.1.10", "10.210.2.10"));
    await part.apply(viewWith("10.210.2.10"));
    await settle();
    expect(asked.filter((call) => call.startsWith("-D"))).toEqual([
      "-D -p tcp --state ESTABLISHED --reply-src 10.210.1.10",
    ]);
  });

  test("the firewall does not run conntrack when no endpoint was removed", async () => {
    await part.apply(viewWith("10.210.1.10"));
    await settle();
    asked = [];
    await part.apply(viewWith("10.210.1.10", "10.210.2.10"));
    await settle();
    expect(asked).toEqual([]);
  });
});

test("when a node leaves the cluster, the firewall removes its nftables table, Docker rule and bridge settings, and stops restoring them", async () => {
  await part.apply(viewWith("10.210.1.10"));
  await part.remove();
  expect([host.isThere, host.chain, host.done.at(-1)]).toEqual([false, "-N DOCKER-USER\n", "forget bridge"]);
  host.onChange();
  await clock.advance(10_000);
  expect(host.isThere).toBe(false);
  await part.remove();
  expect(warnings).toEqual([]);
});

test("when the conntrack timeouts for closed connections cannot be shortened, the firewall warns once and still applies its rules", async () => {
  host.timeoutFault = "EROFS: read-only file system";
  await part.apply(viewWith("10.210.1.10"));
  await part.apply(viewWith("10.210.1.11"));
  expect(host.isThere).toBe(true);
  expect(warnings).toEqual([expect.stringMatching(/^closed connections are kept for too long.* EROFS/)]);
});

describe("the forward chain of the host's own firewall", () => {
  const chain = (policy: string, ...rules: readonly string[]): string =>
    `table inet filter {\n\tchain forward {\n\t\ttype filter hook forward priority filter; policy ${policy};\n\t\t${rules.join("\n\t\t")}\n\t}\n}\n`;

  test.each([
    ["drop", [], true],
    ["drop", ["ct state established,related accept", 'iifname "wg0" oifname "eth0" accept'], true],
    ["drop", ["ct state vmap { invalid : drop, established : accept }"], true],
    ["accept", ["counter packets 1 bytes 60 reject with icmpx admin-prohibited", 'iifname "davit*" accept'], true],
    ["accept", ["ct state invalid drop"], false],
    ["drop", ['iifname "davit*" accept', 'oifname "davit*" accept', "drop"], false],
    ["drop", ['iifname != "eth0" accept'], false],
    ["drop", ["ip saddr 10.0.0.0/8 accept"], false],
    ["drop", ["counter packets 0 bytes 0 jump DOCKER-USER"], false],
  ])(
    "davit reports a host firewall chain only if the chain drops forwarded container traffic (policy: %s, rules: %j, reported: %s)",
    async (policy, rules, isReported) => {
      host.forwardChain = chain(policy, ...rules);
      await part.apply(viewOf([]));
      expect(part.fatalError?.includes("'inet filter forward' drops") ?? false).toBe(isReported);
    },
  );

  test("davit reports a host firewall chain that is added later, until that chain accepts traffic on davit's interfaces", async () => {
    await part.apply(viewOf([]));
    host.forwardChain = chain("drop");
    await clock.advance(30_000);
    await part.apply(viewOf([]));
    expect(part.fatalError).toContain('iifname "davit*" accept');
    host.forwardChain = chain("drop", 'iifname "davit*" accept');
    await part.apply(viewOf([]));
    expect(part.fatalError).toBeUndefined();
  });

  test("while no other program changes a rule, davit reads the host's firewall chains only every five minutes", async () => {
    host.ruleWatcher.changeCount = 1;
    await part.apply(viewOf([]));
    host.forwardChain = chain("drop");
    await clock.advance(299_000);
    await part.apply(viewOf([]));
    expect(part.fatalError).toBeUndefined();
    host.ruleWatcher.changeCount = 2;
    await part.apply(viewOf([]));
    expect(part.fatalError).toContain("'inet filter forward' drops");
  });

  test("davit reports the policy DROP of iptables-legacy until a rule may accept the containers' traffic", async () => {
    const faultWith = async (...rules: readonly string[]): Promise<string | undefined> => {
      host.legacyFilter = rules.join("\n");
      await clock.advance(30_000);
      await part.apply(viewOf([]));
      return part.fatalError;
    };
    const drop = "-P FORWARD DROP";
    const replies = "-A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT";
    expect(await faultWith("-P INPUT DROP", "-P FORWARD ACCEPT")).toBeUndefined();
    expect(await faultWith(drop, replies, "-A FORWARD -j LOG")).toContain("iptables-legacy -I FORWARD -i davit+");
    expect(await faultWith(drop, "-N DOCKER-USER")).toContain("systemctl restart docker");
    expect(await faultWith(drop, "-A FORWARD -j DOCKER-USER")).toBeUndefined();
    expect(await faultWith(drop, "-A FORWARD -i davit+ -j ACCEPT")).toBeUndefined();
  });

  test("after 'iptables -F' has removed Docker's rules, davit advises restarting Docker", () => {
    expect(describeDroppingChain(new Map([["ip filter FORWARD", chain("drop")]]))).toContain(
      "systemctl restart docker",
    );
    const blockedAtTop = chain("drop", "drop", "jump DOCKER-USER");
    expect(describeDroppingChain(new Map([["ip filter FORWARD", blockedAtTop]]))).toContain("at its top");
  });

  test("davit checks a host firewall chain only if the chain filters forwarded IPv4 packets", () => {
    const others = [chain("drop").replace("inet", "ip6"), chain("drop").replaceAll("forward", "input")];
    expect(parseForwardChains([...others, chain("drop")].join(""))).toEqual(["inet filter forward"]);
  });
});
