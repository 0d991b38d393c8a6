// Tests incremental nftables updates. A small interpreter of nft commands applies the diff between two tables, and the
// result must equal the second table.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  type Chain,
  type NamedSet,
  renderDifference,
  renderRuleset,
  type Ruleset,
} from "#workers/agent/network/firewall/ruleset.ts";

type Tables = { sets: Map<string, { type: string; elements: Map<string, string> }>; chains: Map<string, string[]> };

/**
 * Applies the nft commands of a diff to a table. Like the kernel, it rejects adding an existing element and deleting
 * anything that is in use.
 */
function applyScript(old: Ruleset, script: string): Tables {
  const sets = new Map([...old.sets].map(([name, set]) => [name, { type: set.type, elements: new Map(set.elements) }]));
  const chains = new Map([...old.chains].map(([name, chain]) => [name, [...chain.rules]]));
  const setOf = (name: string) => sets.get(name) ?? fail(`no set ${name}`);
  const chainOf = (name: string) => chains.get(name) ?? fail(`no chain ${name}`);
  for (const line of script.split("\n").filter((each) => each !== "")) {
    const [, verb = "", kind = "", name = "", rest = ""] = /^(\w+) (\w+) ip test (\S+) ?(.*)$/.exec(line) ?? fail(line);
    const isSet = kind === "set" || kind === "map";
    const inside = rest.replace(/^\{ /, "").replace(/ \}$/, "").split(", ");
    if (verb === "add" && isSet)
      sets.set(name, { type: inside.join(", ").replace(/^type (.*);$/, "$1"), elements: new Map() });
    else if (verb === "add" && kind === "chain") chains.set(name, []);
    else if (verb === "add" && kind === "rule") chainOf(name).push(rest);
    else if (verb === "add" && kind === "element") {
      for (const text of rest.replace(/^\{ /, "").replace(/ \}$/, "").split(/,\s+/)) {
        const [key = "", value = ""] = text.split(" : ");
        if (setOf(name).elements.has(key)) fail(`${key} is in ${name} already`);
        for (const used of value.match(/(?<=goto )\S+/g) ?? []) chainOf(used);
        setOf(name).elements.set(key, value);
      }
    } else if (verb === "delete" && kind === "element") {
      for (const key of inside) if (!setOf(name).elements.delete(key)) fail(`${key} is not in ${name}`);
    } else if (verb === "flush" && isSet) setOf(name).elements.clear();
    else if (verb === "flush" && kind === "chain") chainOf(name).length = 0;
    else if (verb === "delete" && isSet) {
      if ([...chains.values()].flat().some((rule) => rule.includes(`@${name} `))) fail(`${name} is used`);
      sets.delete(name);
    } else if (verb === "delete" && kind === "chain") {
      const values = [...sets.values()].flatMap((set) => [...set.elements.values()]);
      if ([...values, ...[...chains.values()].flat()].some((text) => text.endsWith(`goto ${name}`)))
        fail(`${name} is used`);
      chains.delete(name);
    } else fail(line);
  }
  return { sets, chains };
}

function fail(reason: string): never {
  throw new Error(reason);
}

/** Random tables shaped like the firewall's: map elements jump to chains, and rules refer to sets. */
const tables: fc.Arbitrary<Ruleset> = fc
  .uniqueArray(fc.record({ id: fc.integer({ min: 0, max: 6 }), variant: fc.integer({ min: 0, max: 2 }) }), {
    selector: ({ id }) => id,
    maxLength: 6,
  })
  .map((parts) => {
    const services = new Map<string, string>();
    const sets = new Map<string, NamedSet>([["services", { type: "ipv4_addr : verdict", elements: services }]]);
    const chains = new Map<string, Chain>([
      ["base", { hook: "type filter hook forward priority 0;", rules: ["ip daddr vmap @services"] }],
    ]);
    for (const { id, variant } of parts) {
      const members = Array.from({ length: variant }, (_, at) => [`10.0.${id}.${at}`, ""] as const);
      sets.set(`net${id}`, { type: "ipv4_addr", elements: new Map(members) });
      chains.set(`to${id}`, { rules: [`ip daddr @net${id} accept`, ...(variant === 1 ? ["drop"] : [])] });
      services.set(`10.1.0.${variant === 2 ? id : id + 10}`, `goto to${id}`);
    }
    return { table: "ip test", sets, chains };
  });

test("the diff between any two nftables tables turns the first into the second, in an order that the kernel accepts", async () => {
  await fc.assert(
    fc.property(tables, tables, (old, next) => {
      const { sets, chains } = applyScript(old, renderDifference(old, next) ?? fail("it can be changed"));
      const wanted = new Map(
        [...next.sets].map(([name, set]) => [name, { type: set.type, elements: new Map(set.elements) }]),
      );
      expect(sets).toEqual(wanted);
      expect(chains).toEqual(new Map([...next.chains].map(([name, chain]) => [name, chain.rules])));
    }),
  );
});

test("the diff between two equal nftables tables is empty", async () => {
  await fc.assert(
    fc.property(tables, (table) => {
      expect(renderDifference(table, structuredClone(table))).toBe("");
    }),
  );
});

test("when an nftables hook, set type or table name changes, no diff is produced, so the whole table must be reloaded", () => {
  const table: Ruleset = {
    table: "ip test",
    sets: new Map(),
    chains: new Map([["base", { hook: "type a;", rules: [] }]]),
  };
  expect(
    renderDifference(table, { ...table, chains: new Map([["base", { hook: "type b;", rules: [] }]]) }),
  ).toBeUndefined();
  expect(renderDifference(table, { ...table, chains: new Map() })).toBeUndefined();
  expect(renderDifference(table, { ...table, table: "ip other" })).toBeUndefined();
  const withSet = { ...table, sets: new Map([["a", { type: "ipv4_addr", elements: new Map() }]]) };
  const retyped = { ...table, sets: new Map([["a", { type: "mark", elements: new Map() }]]) };
  expect(renderDifference(withSet, retyped)).toBeUndefined();
});

test("a full ruleset replaces any existing table of the same name in one transaction", () => {
  const text = renderRuleset({ table: "ip test", sets: new Map(), chains: new Map() });
  expect(text).toBe("table ip test\ndelete table ip test\ntable ip test {\n}\n");
});
