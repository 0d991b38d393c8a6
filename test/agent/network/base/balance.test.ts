// Tests how the load balancing rules choose an endpoint for a new connection: randomly by weight, or the same endpoint
// for one client on every node.

import { describe, expect, test } from "vitest";
import type { Endpoint } from "#core/model/network/routes.ts";
import { balanceRules } from "#workers/agent/network/base/balance.ts";
import { endpoint } from "../firewall/views.ts";

/** Returns the nftables map that routes clients to endpoints. */
function clientMap(endpoints: readonly Endpoint[]): string {
  return balanceRules(endpoints, "client")[0]?.target ?? "";
}

const three = [endpoint("10.210.1.10"), endpoint("10.210.2.10"), endpoint("10.210.3.10")];

/** Groups the hash buckets of a rendered map by their endpoint. */
function sharesOf(choice: string): ReadonlyMap<string, readonly number[]> {
  const shares = new Map<string, number[]>();
  for (const [, from, to, target = ""] of choice.matchAll(/(\d+)(?:-(\d+))? : ([\d.]+)/g)) {
    for (let number = Number(from); number <= Number(to ?? from); number++) {
      shares.set(target, [...(shares.get(target) ?? []), number]);
    }
  }
  return shares;
}

/** Computes each target's share of the traffic. Each rule takes its fraction of the traffic that earlier rules left. */
function trafficShares(ways: ReturnType<typeof balanceRules>): ReadonlyMap<string, number> {
  const shares = new Map<string, number>();
  let left = 1;
  for (const { condition, target } of ways) {
    const [, of = "1", below = of] = /^numgen random mod (\d+) < (\d+)$/.exec(condition) ?? [];
    const share = left * (Number(below) / Number(of));
    shares.set(target, share);
    left -= share;
  }
  expect(left).toBeCloseTo(0);
  return shares;
}

describe("random load balancing", () => {
  test("random load balancing gives endpoints of equal weight equal shares, and the last nftables rule matches all remaining traffic", () => {
    const ways = balanceRules(three, "random");
    expect(ways).toEqual([
      { condition: "numgen random mod 3 < 1", target: "10.210.1.10" },
      { condition: "numgen random mod 2 < 1", target: "10.210.2.10" },
      { condition: "", target: "10.210.3.10" },
    ]);
    for (const share of trafficShares(ways).values()) expect(share).toBeCloseTo(1 / 3);
  });

  test("random balancing splits traffic by weight, with the weights reduced to the smallest integers", () => {
    const weighed = [endpoint("10.210.1.10", { weight: 90 }), endpoint("10.210.2.10", { weight: 10 })];
    const ways = balanceRules([...weighed, endpoint("10.210.3.10", { weight: 100 })], "random", 80);
    expect(ways[0]).toEqual({ condition: "numgen random mod 20 < 9", target: "10.210.1.10:80" });
    const shares = trafficShares(ways);
    expect(shares.get("10.210.1.10:80")).toBeCloseTo(0.45);
    expect(shares.get("10.210.2.10:80")).toBeCloseTo(0.05);
    expect(shares.get("10.210.3.10:80")).toBeCloseTo(0.5);
  });

  test("a service with one endpoint gets a single unconditional rule in both balancing modes", () => {
    expect(balanceRules([endpoint("10.210.1.10")], "random")).toEqual([{ condition: "", target: "10.210.1.10" }]);
    expect(balanceRules([endpoint("10.210.1.10")], "client", 80)).toEqual([
      { condition: "", target: "10.210.1.10:80" },
    ]);
  });
});

describe("load balancing by client address", () => {
  test("load balancing by client address has a fallback rule for packets that arrive while its nftables map is empty", () => {
    const ways = balanceRules(three, "client", 80);
    expect(ways).toHaveLength(2);
    expect(ways[1]?.target).toMatch(/^10[.]210[.][123][.]10:80$/);
  });

  test("load balancing by client address maps all 128 hash buckets to endpoints and gives each endpoint a roughly fair share", () => {
    const shares = sharesOf(clientMap(three));
    expect([...shares.values()].flat().toSorted((a, b) => a - b)).toEqual(Array.from({ length: 128 }, (_, at) => at));
    for (const numbers of shares.values()) expect(numbers.length).toBeGreaterThan(128 / 3 / 2);
  });

  test("with load balancing by client address, removing an endpoint reassigns only that endpoint's clients", () => {
    const before = sharesOf(clientMap(three));
    const after = sharesOf(clientMap(three.slice(0, 2)));
    for (const { address } of three.slice(0, 2)) {
      expect(after.get(address)).toEqual(expect.arrayContaining([...(before.get(address) ?? [])]));
    }
  });

  test("with load balancing by client address, an endpoint with a higher weight gets more hash buckets", () => {
    const shares = sharesOf(
      clientMap([endpoint("10.210.1.10", { weight: 90 }), endpoint("10.210.2.10", { weight: 10 })]),
    );
    const [more, less] = [shares.get("10.210.1.10")?.length ?? 0, shares.get("10.210.2.10")?.length ?? 0];
    expect(more).toBeGreaterThan(4 * less);
    expect(less).toBeGreaterThan(0);
  });
});
