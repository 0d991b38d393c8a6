// Tests that davit reports a chain of the host's own firewall that drops the containers' traffic.

import { beforeEach, describe, expect, test } from "vitest";
import type { FakeClock } from "#test/fakes/fake-clock.ts";
import type { FirewallController } from "#workers/agent/network/firewall/firewall-controller.ts";
import { describeDroppingChain, parseForwardChains } from "#workers/agent/network/firewall/forward-filter.ts";
import { createFirewall, type FakeHost } from "./fake-firewall.ts";
import { viewOf } from "./views.ts";

let host: FakeHost;
let clock: FakeClock;
let part: FirewallController;

beforeEach(() => {
  ({ host, clock, part } = createFirewall());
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
