// Defines a test fixture: the real firewall controller on a fake host. The host accepts rules as nft would, and tests
// can remove its tables and chains.

import type { Log } from "#ports/log.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { ANTI_SPOOFING_TABLE } from "#workers/agent/network/firewall/anti-spoofing-rules.ts";
import { AntiSpoofing, type BridgePortHost } from "#workers/agent/network/firewall/anti-spoofing.ts";
import { Conntrack } from "#workers/agent/network/firewall/conntrack.ts";
import type { DockerFirewall } from "#workers/agent/network/firewall/docker-firewall.ts";
import { FirewallController } from "#workers/agent/network/firewall/firewall-controller.ts";
import type { FirewallHost, RuleWatcher } from "#workers/agent/network/firewall/firewall-host.ts";
import { FIREWALL_TABLE } from "#workers/agent/network/firewall/names.ts";
import { endpoint, FACTS, service, viewOf } from "./views.ts";

/** Simulates the kernel's nftables tables, Docker's DOCKER-USER chain and a bridge with ports. */
export class FakeHost implements FirewallHost {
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

const NO_CONNECTIONS = new Conntrack(() => Promise.resolve({ exitCode: 0, stdout: "", stderr: "" }));
const NO_PORTS: BridgePortHost = {
  ports: () => Promise.resolve(new Map()),
  connectedContainers: () => Promise.resolve([]),
  hostInterfaceIndex: () => Promise.resolve(undefined),
  loadRules: () => Promise.resolve(undefined),
};

/** `newController` creates another controller for the same host, as a restart of the agent does. */
export function createFirewall({ conntrack = NO_CONNECTIONS, portHost = NO_PORTS } = {}) {
  const host = new FakeHost();
  const clock = new FakeClock();
  const warnings: string[] = [];
  const log: Log = {
    debug: () => undefined,
    info: () => undefined,
    warn: (message, fields) => void warnings.push(`${message} ${String(fields?.["reason"] ?? fields?.["said"] ?? "")}`),
    error: () => undefined,
    with: () => log,
  };
  const bridgeRepair = { fault: undefined as string | undefined, reconcile: () => Promise.resolve(false) };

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

  return { host, clock, warnings, bridgeRepair, newController, part: newController() };
}

export function viewWith(...addresses: readonly string[]): NetworkView {
  return viewOf([
    service(
      1,
      "web",
      addresses.map((address) => endpoint(address)),
    ),
  ]);
}
