// Tests that frames decode to the values that were encoded. This includes routes frames, which are assembled from
// sections that were encoded earlier.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Routes } from "#core/model/network/routes.ts";
import { encodeFrame, FrameDecoder } from "#core/protocol/codec.ts";
import type { RoutesFrame } from "#core/protocol/frames.ts";

type Section = Routes["sections"][string];

/** The codec does not depend on the content of a section. */
const anySection = fc.record({ hash: fc.string(), content: fc.jsonValue() }) as unknown as fc.Arbitrary<Section>;
const position = { epoch: 3, generation: 17 };

test("a network configuration message survives encoding and decoding unchanged, with any content and with sections that are already encoded", async () => {
  const anyPut = fc.dictionary(fc.string({ unit: "grapheme" }), anySection, { maxKeys: 4, noNullPrototype: true });
  const anyDelta = fc.record(
    {
      put: anyPut,
      drop: fc.array(fc.string()),
      base: fc.constant({ epoch: 3, generation: 16 }),
      more: fc.constant(true),
    },
    { requiredKeys: ["put", "drop"] },
  );
  await fc.assert(
    fc.property(fc.array(anyDelta, { minLength: 1, maxLength: 3 }), (deltas) => {
      const frames = deltas.map(({ more, ...delta }): RoutesFrame => {
        const frame = { type: "routes" as const, delta: { ...position, ...delta } };
        return more === true ? { ...frame, more } : frame;
      });
      // Send each frame a second time, as a new frame with the same sections.
      for (const frame of [...frames, ...frames.map((one) => ({ ...one, delta: { ...one.delta, generation: 18 } }))]) {
        const [read] = new FrameDecoder().push(encodeFrame(frame));
        expect(read).toEqual(JSON.parse(JSON.stringify(frame)));
      }
    }),
  );
});

test("a network configuration message without sections is encoded and decoded correctly", () => {
  const frame: RoutesFrame = { type: "routes", delta: { ...position, put: {}, drop: [] } };
  expect(new FrameDecoder().push(encodeFrame(frame))).toEqual([frame]);
});

test("a frame that arrives in two parts is decoded correctly if the caller reuses its buffer", () => {
  const frame: RoutesFrame = { type: "routes", delta: { ...position, put: {}, drop: [] } };
  const bytes = encodeFrame(frame);
  const decoder = new FrameDecoder();
  const buffer = Buffer.from(bytes.subarray(0, 10));
  decoder.push(buffer);
  buffer.fill(0);
  expect(decoder.push(bytes.subarray(10))).toEqual([frame]);
});
