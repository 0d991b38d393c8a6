// Tests that a request gets a stream that is already open, but never one that has ended.

import { once } from "node:events";
import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { withSpareStreams } from "#ssh/connection/spare-streams.ts";

async function afterFirstRequest() {
  const [opened, spares] = [[] as PassThrough[], [] as PassThrough[]];
  const into = (list: PassThrough[]) => async () => list[list.push(new PassThrough()) - 1] ?? expect.fail("no stream");
  const dial = withSpareStreams(into(opened), into(spares));
  await dial();
  return { dial, opened, spares };
}

test("each later request gets a spare stream of its own", async () => {
  const { dial, opened, spares } = await afterFirstRequest();
  const streams = await Promise.all(Array.from({ length: 20 }, dial));
  expect([new Set(streams).size, opened.length, spares.length]).toEqual([20, 1, 26]);
});

test("a spare stream that the server has closed is replaced", async () => {
  const { dial, opened, spares } = await afterFirstRequest();
  await Promise.all(spares.map((stream) => once(stream.end(), "end")));
  expect(await dial()).toBe(opened[1]);
});

test("requests work through a server that opens no spare streams", async () => {
  const stream = new PassThrough();
  const dial = withSpareStreams(
    async () => stream,
    () => Promise.reject(new Error("forbidden")),
  );
  await dial();
  expect(await dial()).toBe(stream);
});
