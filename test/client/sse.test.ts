// Tests the client's parser for server-sent events.

import type { IncomingMessage } from "node:http";
import { Readable } from "node:stream";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { readEvents, type ServerEvent } from "#client/sse.ts";

const TEXT = ': open\n\nid: 7\nevent: event\ndata: {"a":"line\\n\\nbreak"}\n\n: alive\n\nevent: end\ndata: {}\n\n';

function eventsOf(chunks: readonly string[]): Promise<readonly ServerEvent[]> {
  return Array.fromAsync(readEvents(Readable.from(chunks) as IncomingMessage, undefined));
}

test("the server-sent event parser returns complete events however the input is split, and drops comments", async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(fc.nat({ max: TEXT.length }), { maxLength: 8 }), async (cuts) => {
      const ends = [...cuts, TEXT.length].sort((a, b) => a - b);
      expect(await eventsOf(ends.map((end, index) => TEXT.slice(ends[index - 1] ?? 0, end)))).toEqual([
        { event: "event", data: { a: "line\n\nbreak" }, id: "7" },
        { event: "end", data: {} },
      ]);
    }),
  );
});

test("a server-sent event that never ends is refused before it fills the memory", async () => {
  const chunks = ["data: ", ...Array.from({ length: 33 }, () => "a".repeat(1024 * 1024))];
  await expect(eventsOf(chunks)).rejects.toMatchObject({ code: "too_large" });
});
