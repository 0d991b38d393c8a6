// Tests how the name server shares its pending queries and connections among its clients.

import { expect, test } from "vitest";
import { ClientQuota } from "../../../workers/agent/network/dns/client-quota.ts";

const LIMITS = { shared: 20, perClient: 10, guaranteed: 2 };

/** Takes as many places as the client can get. */
function takeAll(quota: ClientQuota, client: string): readonly (() => void)[] {
  return Array.from({ length: 100 }, () => quota.take(client)).filter((release) => release !== undefined);
}

test("a DNS client keeps its guaranteed places while others have taken all shared ones, and gets more when they are free", () => {
  const quota = new ClientQuota(LIMITS);
  const [first, second] = [takeAll(quota, "a"), takeAll(quota, "b")];
  expect([first.length, second.length, takeAll(quota, "c").length]).toEqual([10, 10, 2]);
  for (const release of first) release();
  expect(takeAll(quota, "c")).toHaveLength(8);
});

test("the places of all DNS clients together are limited, however many clients there are", () => {
  const quota = new ClientQuota(LIMITS);
  const places = Array.from({ length: 1_000 }, (_, at) => takeAll(quota, `client ${at}`)).flat();
  expect(places).toHaveLength(20 + 2 * 256);
});
