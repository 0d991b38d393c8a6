// Many large configs at once, as the bundle of a function has them.

import { expect, test } from "vitest";
import type { WantConfig } from "../../src/core/protocol/frames.ts";
import { ConfigFetcher } from "../../workers/agent/held/config-fetcher.ts";
import { FakeClock } from "../fakes/fake-clock.ts";

test("one part is asked for at a time, also after a config that is missing, and none after the session's end", async () => {
  const asked: WantConfig[] = [];
  const fetcher = new ConfigFetcher((frame) => void asked.push(frame), new FakeClock());
  const ends = Promise.allSettled(["a", "b", "c", "d"].map((config) => fetcher.fetch(config)));
  for (const offset of [0, 4]) {
    expect(asked.splice(0)).toMatchObject([{ config: "a", offset }]);
    fetcher.take({ type: "config", config: "a", offset, length: 8, data: "AAAA" });
  }
  fetcher.take({ type: "noConfig", config: "b" });
  fetcher.end("closed");
  expect(asked.map(({ config }) => config)).toEqual(["b", "c"]);
  expect((await ends).map(({ status }) => status)).toEqual(["fulfilled", "rejected", "rejected", "rejected"]);
});
