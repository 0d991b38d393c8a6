// Tests how the address pool is divided into the nodes' mesh addresses, the nodes' subnets and the service addresses.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { parseCidr, renderCidr } from "#core/base/ip-address.ts";
import {
  parseAddressPool,
  meshAddress,
  nextServiceAddress,
  nextSubnet,
  nodeNumber,
  servicePool,
} from "#core/model/network/subnets.ts";

const POOL = parseCidr("10.210.0.0/16");

describe("address pool", () => {
  test("the cluster's address pool uses its first subnet for the nodes' mesh addresses and its last eighth for service addresses", () => {
    expect(renderCidr(servicePool(POOL))).toBe("10.210.224.0/19");
    expect(meshAddress(POOL, "10.210.3.0/24")).toBe("10.210.0.3");
    expect(nodeNumber(POOL, "10.210.3.0/24")).toBe(3);
  });

  test("no node gets a subnet inside the range of service addresses, and no node gets a number above 254", () => {
    for (const text of ["10.210.0.0/16", "10.0.0.0/8", "10.210.0.0/20", "10.210.8.0/21"]) {
      const pool = parseAddressPool(text);
      const taken = new Set<string>();
      for (let subnet = nextSubnet(pool, taken); subnet !== undefined; subnet = nextSubnet(pool, taken)) {
        taken.add(subnet);
        const number = nodeNumber(pool, subnet);
        expect(number).toBeGreaterThan(0);
        expect(number).toBeLessThan(255);
        expect(parseCidr(subnet).base).toBeLessThan(servicePool(pool).base);
      }
      expect(taken.size).toBe({ "10.210.0.0/16": 223, "10.0.0.0/8": 254, "10.210.0.0/20": 13 }[text] ?? 6);
    }
  });

  test("an address pool that is too small or too large is rejected with the allowed sizes", () => {
    expect(() => parseAddressPool("10.210.0.0/22")).toThrow("must be between /8 and /21");
    expect(() => parseAddressPool("10.0.0.0/7")).toThrow("must be between /8 and /21");
  });
});

describe("service addresses", () => {
  test("service addresses are allocated in order after the last one, wrap around, and are never allocated twice", () => {
    const pool = parseCidr("10.210.8.0/21");
    const taken = new Set<string>();
    let last: string | undefined;
    const given: string[] = [];
    for (;;) {
      last = nextServiceAddress(pool, taken, last);
      if (last === undefined) break;
      given.push(last);
      taken.add(last);
    }
    expect(given).toHaveLength(254);
    expect([given[0], given[253]]).toEqual(["10.210.15.1", "10.210.15.254"]);
    taken.delete("10.210.15.7");
    expect(nextServiceAddress(pool, taken, "10.210.15.200")).toBe("10.210.15.7");
  });

  test("the next service address is always a free one, whichever address was allocated last", async () => {
    await fc.assert(
      fc.property(
        fc.uniqueArray(fc.integer({ min: 1, max: 254 }), { maxLength: 253 }),
        fc.integer({ min: 1, max: 254 }),
        (numbers, last) => {
          const taken = new Set(numbers.map((number) => `10.210.15.${number}`));
          const next = nextServiceAddress(parseCidr("10.210.8.0/21"), taken, `10.210.15.${last}`);
          expect(next).toBeDefined();
          expect(taken.has(next ?? "")).toBe(false);
        },
      ),
    );
  });
});
