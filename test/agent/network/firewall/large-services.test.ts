// Tests that an agent's work does not grow with the product of a service's settings. The tests count how often a field
// is read, because times depend on the machine.

import { expect, test } from "vitest";
import { Zone } from "#workers/agent/network/dns/zone.ts";
import { planFirewall } from "#workers/agent/network/firewall/plan-firewall.ts";
import { endpoint, FACTS, service, viewOf } from "./views.ts";

function countingReads<Item extends object>(item: Item, counter: { reads: number }): Item {
  return new Proxy(item, {
    get(target, key) {
      counter.reads += 1;
      return target[key as keyof Item];
    },
  });
}

test("a DNS query for an alias on many networks reads the client's networks once", () => {
  const counter = { reads: 0 };
  const networks = Array.from({ length: 100 }, (_, at) =>
    countingReads({ network: `n${at}`, aliases: ["a"] }, counter),
  );
  const zone = new Zone(viewOf([service(1, "web", [endpoint("10.210.1.10")], { networks })]), (items) => [...items]);
  counter.reads = 0;
  expect(zone.answer(zone.identifyClient("10.210.1.10"), "a", "A").kind).toBe("found");
  expect(counter.reads).toBe(100);
});

test("the endpoints of a service that balances by client are not scored again for each published port", () => {
  const counter = { reads: 0 };
  const endpoints = [countingReads(endpoint("10.210.1.10"), counter), endpoint("10.210.1.11")];
  const ports = Array.from({ length: 100 }, (_, at) => ({
    published: 2_000 + at,
    target: 80,
    protocol: "tcp" as const,
  }));
  planFirewall(viewOf([service(1, "web", endpoints, { balance: "client", ports })]), FACTS);
  expect(counter.reads).toBeLessThan(100 * 128);
});
