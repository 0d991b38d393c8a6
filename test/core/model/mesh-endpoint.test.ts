// Tests the parsing of mesh endpoints as users write them.

import { expect, test } from "vitest";
import { parseMeshEndpoint } from "#core/model/network/mesh-endpoint.ts";

test("a mesh endpoint is an IP address or a host name, with an optional port", () => {
  expect(parseMeshEndpoint("203.0.113.7")).toEqual({ host: "203.0.113.7" });
  expect(parseMeshEndpoint("n2.example.com:51821")).toEqual({ host: "n2.example.com", port: 51_821 });
  expect(parseMeshEndpoint("2001:db8::1")).toEqual({ host: "2001:db8::1" });
  expect(parseMeshEndpoint("[2001:db8::1]:51821")).toEqual({ host: "2001:db8::1", port: 51_821 });
});

test.each([
  "",
  "[2001:db8::g]:51820",
  "[2001:db8::1]:0",
  "[n2.example.com]",
  "fe80::1%eth0",
  "203.0.113",
  "203.0.113.999",
  "a b",
  "-x",
  "host:0",
  "host:70000",
  `${"a".repeat(500)}.com`,
])("the value %j is rejected as an invalid mesh endpoint", (text) => {
  expect(() => parseMeshEndpoint(text)).toThrow(/^invalid endpoint: /);
});
