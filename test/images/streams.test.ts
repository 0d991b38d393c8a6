// Tests splitting a stream into parts of known sizes.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { inParts } from "#images/streams.ts";

async function* streamOf(chunks: readonly Uint8Array[], end = (): void => undefined): AsyncGenerator<Uint8Array> {
  try {
    yield* chunks;
  } finally {
    end();
  }
}

test("each part has its own bytes, however the stream is cut and however little is read of the other parts", async () => {
  const part = fc.record({ sizeBytes: fc.nat(12), reads: fc.constantFrom("all", "one chunk", "nothing") });
  await fc.assert(
    fc.property(fc.array(fc.uint8Array()), fc.array(part), async (chunks, parts) => {
      const whole = Buffer.concat(chunks);
      const seen: unknown[] = [];
      let offset = 0;
      for await (const [one, bytes] of inParts(streamOf(chunks), parts)) {
        const read: number[] = [];
        for await (const chunk of one.reads === "nothing" ? [] : bytes) {
          read.push(...chunk);
          if (one.reads === "one chunk") break;
        }
        const expected = [...whole.subarray(offset, offset + one.sizeBytes)];
        expect(read).toEqual(one.reads === "all" ? expected : expected.slice(0, read.length));
        offset += one.sizeBytes;
        seen.push(one);
      }
      expect(seen).toEqual(parts);
    }),
  );
});

test("a stream that fails after the last part makes the whole fail", async () => {
  const failing = streamOf([new Uint8Array(2)], () => expect.fail("restic has failed"));
  await expect(Array.fromAsync(inParts(failing, [{ sizeBytes: 2 }]))).rejects.toThrow("restic has failed");
});

test("the stream is closed when the caller stops early", async () => {
  let isClosed = false;
  const stream = streamOf([new Uint8Array(4)], () => (isClosed = true));
  for await (const [, bytes] of inParts(stream, [{ sizeBytes: 2 }, { sizeBytes: 2 }]))
    if ((await Array.fromAsync(bytes)).length > 0) break;
  expect(isClosed).toBe(true);
});
