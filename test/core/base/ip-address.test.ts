// Tests the parsing and comparison of IPv4 and IPv6 addresses and networks.

import { isIPv4, isIPv6 } from "node:net";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { clientKeyOf, isAddressOrNetwork, isIpv4, isIpv6, overlaps } from "#core/base/ip-address.ts";

test("a text counts as an IPv4 or IPv6 address exactly when Node.js says so", async () => {
  const part = fc.constantFrom(":", ":", "::", "0", "1:", "fD00:", "12345", "g", ".", "1.2.3.4", "01.2.3.4", "256");
  const nearAddress = fc.array(part, { maxLength: 12 }).map((parts) => parts.join(""));
  await fc.assert(
    fc.property(fc.oneof(fc.ipV4(), fc.ipV6(), nearAddress), (text) => {
      expect([isIpv4(text), isIpv6(text)]).toEqual([isIPv4(text), isIPv6(text)]);
    }),
  );
});

test("a network needs a valid address, and a prefix length that fits the address's version", () => {
  const valid = ["10.0.0.7", "10.0.0.0/8", "0.0.0.0/0", "::1", "2001:db8::/32", "fd00::1/128"];
  const invalid = ["10.0.0.0/33", "fd00::/129", "010.0.0.1", "fd00::/", "[fd00::1]", "fe80::1%eth0", "::/8/8", ""];
  expect([...valid, ...invalid].filter((text) => isAddressOrNetwork(text))).toEqual(valid);
});

test.each([
  ["10.210.0.0/16", "10.210.7.0/24", true],
  ["10.210.0.0/16", "10.0.0.0/8", true],
  ["10.210.0.0/16", "10.211.0.0/16", false],
  ["10.210.0.0/16", "10.210.4.4", true],
  ["10.210.0.0/16", "unreachable", false],
  ["2001:db8::/32", "2001:DB8:0:1::7", true],
  ["2001:db8::/33", "2001:db8:8000::", false],
  ["::ffff:0:0/96", "::ffff:192.0.2.1", true],
  ["::/0", "192.0.2.1", false],
])("whether the networks %s and %s overlap is %s", (left, right, expected) => {
  expect(overlaps(left, right)).toBe(expected);
});

test("all IPv6 addresses of a /64 network count as one client, and each IPv4 address as its own", () => {
  const addresses = ["2001:db8:0:1::7", "2001:DB8::1:a:b:c:d", "2001:db8:0:2::7", "192.0.2.1"];
  expect(addresses.map((address) => clientKeyOf(address))).toEqual([
    "2001:db8:0:1::/64",
    "2001:db8:0:1::/64",
    "2001:db8:0:2::/64",
    "192.0.2.1",
  ]);
});
