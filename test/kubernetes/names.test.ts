// Tests the conversion of names, resource quantities and dollar signs to the forms that Kubernetes requires.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { escapeDollars } from "#kubernetes/base/manifest.ts";
import { dnsLabel, isDnsLabel, NameAllocator, shortName } from "#kubernetes/base/names.ts";
import { byteQuantity, cpuQuantity } from "#kubernetes/base/quantities.ts";

describe("names", () => {
  test("a valid Kubernetes name is kept, and any other name is converted to the closest valid one", () => {
    expect(["web", "my_db", "My.DB", "1st", "--", "a".repeat(70)].map((text) => dnsLabel(text))).toEqual([
      "web",
      "my-db",
      "my-db",
      "x-1st",
      "x",
      "a".repeat(63),
    ]);
  });

  test("arbitrary distinct strings are converted to distinct valid Kubernetes names", async () => {
    await fc.assert(
      fc.property(fc.uniqueArray(fc.string({ maxLength: 80 })), fc.integer({ min: 8, max: 63 }), (texts, max) => {
        const given = [...new NameAllocator(max).allocateAll(texts).values()];
        expect(given.every((name) => isDnsLabel(name) && name.length <= max)).toBe(true);
        expect(new Set(given).size).toBe(texts.length);
      }),
    );
  });

  test("when several names map to the same Kubernetes name, the one that is already valid stays unchanged, regardless of their order", () => {
    const names = new NameAllocator().allocateAll(["my_db", "my.db", "my-db"]);
    expect(Object.fromEntries(names)).toEqual({ "my-db": "my-db", "my.db": "my-db-2", my_db: "my-db-3" });
    expect(new NameAllocator().allocateAll(["my-db", "my_db", "my.db"])).toEqual(names);
  });

  test("shortening a resource name for Kubernetes removes only the prefix of the resource's own stack, and never gives an empty name", () => {
    expect([shortName("shop_web", "shop"), shortName("shop_", "shop"), shortName("other_web", "shop")]).toEqual([
      "web",
      "shop_",
      "other_web",
    ]);
  });
});

describe("resource quantities", () => {
  test("CPU amounts are exported in whole CPUs or millicores and never round down to zero", () => {
    expect([2, 0.5, 0.1 + 0.2, 0.0001, 1.25].map(cpuQuantity)).toEqual(["2", "500m", "300m", "1m", "1250m"]);
  });

  test("byte amounts are exported in the largest binary unit that divides them", () => {
    expect([0, 1_000, 1_024, 1_536, 2 ** 30, 3 * 2 ** 40].map(byteQuantity)).toEqual([
      "0",
      "1000",
      "1Ki",
      "1536",
      "1Gi",
      "3Ti",
    ]);
  });
});

/** Expands variable references as the kubelet does, assuming that every variable is defined. */
function expanded(text: string): string {
  return text.replaceAll(/\$(\$|\([^)]*\))/g, (_, next: string) => (next === "$" ? "$" : "a value"));
}

test("text whose dollar signs were escaped for Kubernetes equals the original again after the kubelet expands variables", async () => {
  expect(escapeDollars("$(date) $HOME $$ ${X} $")).toBe("$$(date) $HOME $$$ ${X} $");
  const text = fc.string({ unit: fc.constantFrom("$", "(", ")", "A", " ") });
  await fc.assert(fc.property(text, (value) => expanded(escapeDollars(value)) === value));
});
