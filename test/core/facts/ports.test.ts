// Tests the single rule for host ports: which bindings conflict, and which port of a range is free.

import { assert as check, constantFrom, integer, property, record, array } from "fast-check";
import { describe, expect, test } from "vitest";
import { firstFreePort, type HostPortBinding, PortClaims, findConflictingBinding } from "#core/facts/network/ports.ts";
import type { PortSpec } from "#core/model/services/service-spec.ts";

function place(hostIp?: string, published = 80, protocol: "tcp" | "udp" = "tcp"): HostPortBinding {
  return { published, protocol, ...(hostIp === undefined ? {} : { hostIp }) };
}

function spec(from: number, to: number, hostIp?: string): PortSpec {
  return {
    target: 80,
    mode: "host",
    published: { from, to },
    protocol: "tcp",
    ...(hostIp === undefined ? {} : { hostIp }),
  };
}

describe("host ports", () => {
  test.each([
    [undefined, "127.0.0.1", true],
    ["0.0.0.0", "127.0.0.1", true],
    ["::", "10.0.0.7", true],
    ["10.0.0.7", "10.0.0.7", true],
    ["10.0.0.8", "10.0.0.7", false],
    ["127.0.0.53", "10.0.0.7", false],
  ])(
    "two bindings of one host port conflict only if their addresses overlap (%s and %s: %s)",
    (one, other, isTaken) => {
      expect(findConflictingBinding(place(one), [place(other)]) !== undefined).toBe(isTaken);
      expect(findConflictingBinding(place(other), [place(one)]) !== undefined).toBe(isTaken);
    },
  );

  test("a host port does not conflict with another port number or another protocol", () => {
    expect(findConflictingBinding(place(), [place(undefined, 81), place(undefined, 80, "udp")])).toBeUndefined();
  });

  test("when a host port is in use, the conflict lists everything that uses the port, in order", () => {
    const claims = [
      { ...place("10.0.0.7"), by: "web" },
      { ...place(), by: "nginx" },
    ];
    expect(firstFreePort(spec(80, 80), new PortClaims(claims))).toEqual({ conflicts: claims });
    expect(firstFreePort(spec(80, 80, "10.0.0.8"), new PortClaims(claims))).toEqual({ conflicts: [claims[1]] });
  });
});

test("from a port range, the preferred port is chosen if it is free, and otherwise the first free port", async () => {
  const ips = constantFrom(undefined, "0.0.0.0", "10.0.0.7", "10.0.0.8");
  const claim = record({ published: integer({ min: 1, max: 8 }), protocol: constantFrom("tcp", "udp"), hostIp: ips });
  await check(
    property(array(claim, { maxLength: 12 }), ips, array(integer({ min: 2, max: 7 })), (raw, hostIp, preferred) => {
      const claims = raw.map((one) => place(one.hostIp, one.published, one.protocol));
      const free = [2, 3, 4, 5, 6, 7].filter(
        (port) => findConflictingBinding(place(hostIp, port), claims) === undefined,
      );
      const expected = preferred.find((port) => free.includes(port)) ?? free[0];
      const found = firstFreePort(spec(2, 7, hostIp), new PortClaims(claims), preferred);
      expect("conflicts" in found ? undefined : found.published).toBe(expected);
    }),
  );
});
