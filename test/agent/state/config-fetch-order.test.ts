// Tests fetching many large configs at once, as the bundle of a function requires.

import { expect, test } from "vitest";
import type { ConfigRequest } from "#core/protocol/frames.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { ConfigFetcher } from "#workers/agent/state/config-fetcher.ts";

test("the agent fetches configs one chunk at a time, even after one config was missing, and stops when the coordinator disconnects", async () => {
  const asked: ConfigRequest[] = [];
  const fetcher = new ConfigFetcher((frame) => void asked.push(frame), new FakeClock());
  const ends = Promise.allSettled(["a", "b", "c", "d"].map((config) => fetcher.fetch(config)));
  for (const offset of [0, 4]) {
    expect(asked.splice(0)).toMatchObject([{ configId: "a", offset }]);
    fetcher.handleFrame({ type: "config", configId: "a", offset, length: 8, data: "AAAA" });
  }
  fetcher.handleFrame({ type: "configUnavailable", configId: "b" });
  fetcher.failAll("closed");
  expect(asked.map(({ configId }) => configId)).toEqual(["b", "c"]);
  expect((await ends).map(({ status }) => status)).toEqual(["fulfilled", "rejected", "rejected", "rejected"]);
});

test("a config that comes as a blob does not hold up the next fetch", async () => {
  const asked: string[] = [];
  const fetcher = new ConfigFetcher(({ configId }) => void asked.push(configId), new FakeClock());
  const [large, small] = [fetcher.fetch("large"), fetcher.fetch("small")];
  fetcher.handleFrame({ type: "configUnavailable", configId: "large", isSentAsBlob: true });
  fetcher.handleFrame({ type: "config", configId: "small", offset: 0, length: 4, data: "AAAA" });
  expect(await small).toHaveLength(3);
  fetcher.complete("large", new Uint8Array(9));
  expect([(await large).length, asked]).toEqual([9, ["large", "small"]]);
});
