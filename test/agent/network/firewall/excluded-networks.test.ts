// Tests that a task which is excluded from a network of its service can neither reach nor resolve that network's members.

import { expect, test } from "vitest";
import { Zone } from "#workers/agent/network/dns/zone.ts";
import { planNetworkAccess } from "#workers/agent/network/firewall/membership.ts";
import { endpoint, inNetworks, service, viewOf } from "./views.ts";

const [OLD, NEW, BANK] = ["10.210.1.10", "10.210.1.11", "10.210.1.12"];
const VIEW = viewOf([
  service(1, "web", [endpoint(OLD, { excludedNetworks: ["bank"] }), endpoint(NEW)], {
    networks: inNetworks("bank", "front"),
  }),
  service(2, "bank", [endpoint(BANK)], { networks: inNetworks("bank") }),
]);

test("a task that is excluded from a network is no member of it, and may send only to its other networks", () => {
  const { sets, chains } = planNetworkAccess(VIEW, "10.210.224.0/19");
  const reachedFrom = (address: string): readonly string[] => {
    const chain = chains.get(sets.get("senders")?.elements.get(address)?.replace("goto ", "") ?? "");
    const setNames = (chain?.rules ?? []).flatMap((rule) => /@(\S+)/.exec(rule)?.[1] ?? []);
    return [...new Set(setNames.flatMap((name) => [...(sets.get(name)?.elements.keys() ?? [])]))].sort();
  };
  expect([OLD, NEW, BANK].map(reachedFrom)).toEqual([
    [OLD, NEW],
    [OLD, NEW, BANK],
    [NEW, BANK],
  ]);
});

test("a task that is excluded from a network cannot resolve its members, and shares no cached answers with other tasks", () => {
  const zone = new Zone(VIEW, (items) => items);
  const [old, current] = [zone.identifyClient(OLD), zone.identifyClient(NEW)];
  const isFound = (client: typeof old, name: string): boolean => zone.answer(client, name, "A").kind === "found";
  expect([isFound(old, "web"), isFound(old, "bank"), isFound(current, "bank")]).toEqual([true, false, true]);
  expect(old).not.toHaveProperty("cacheScope", "cacheScope" in current ? current.cacheScope : "");
});
