// Tests which address is stored for a host that joins as localhost.

import { expect, test } from "vitest";
import { chooseOwnAddress } from "#ssh/preflight/own-address.ts";
import { factsOf } from "../host-facts.ts";

const NO_DEFAULT_ROUTE = { "own-address": "", routes: "" };

test.each([
  ["the source address of its default route", {}, true, { host: "192.0.2.11" }],
  [
    "that address only for the mesh if SSH does not answer there",
    {},
    false,
    { host: "localhost", meshHost: "192.0.2.11" },
  ],
  [
    "its first external address if it has no default route",
    { ...NO_DEFAULT_ROUTE, addresses: "lo 127.0.0.1/8\ndocker0 172.17.0.1/16\neth1 10.1.1.4/24" },
    true,
    { host: "10.1.1.4" },
  ],
  [
    "its IPv6 address if only Docker's bridge has an IPv4 address",
    { ...NO_DEFAULT_ROUTE, addresses: "docker0 172.17.0.1/16", "ipv6-addresses": "eth0 2001:db8::7/64" },
    true,
    { host: "2001:db8::7" },
  ],
  [
    "localhost if it has no other address",
    { ...NO_DEFAULT_ROUTE, addresses: "lo 127.0.0.1/8" },
    true,
    { host: "localhost" },
  ],
])(
  "davit chooses the node address of a host that joins as localhost (case: the host gets %s)",
  async (_, sections, answers, expected) => {
    expect((await chooseOwnAddress("localhost", factsOf(sections), async () => answers)).value).toEqual(expected);
  },
);
