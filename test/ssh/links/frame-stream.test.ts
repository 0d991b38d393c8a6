// Tests frames over a byte stream, including split, oversized and malformed frames.

import { Duplex } from "node:stream";
import { describe, expect, test } from "vitest";
import { FrameDecoder } from "#core/protocol/codec.ts";
import type { AgentFrame, CoordinatorFrame, LeaseRenewal } from "#core/protocol/frames.ts";
import { openFrameStream } from "#ssh/links/frame-stream.ts";

/** Creates a stream whose peer reads only when the test calls `readOne`. */
function makeWire(): { duplex: Duplex; written: string[]; readOne: () => void } {
  const written: string[] = [];
  const waiting: (() => void)[] = [];
  const duplex = new Duplex({
    read: () => undefined,
    write: (chunk: Buffer, _encoding, done) => {
      written.push(chunk.toString());
      waiting.push(done);
    },
  });
  return { duplex, written, readOne: () => waiting.shift()?.() };
}

const never = new Promise<string>(() => undefined);
const bye = (length: number): CoordinatorFrame => ({ type: "bye", message: "x".repeat(length) });

test("frames are written in order, each after the previous write has completed", () => {
  const wire = makeWire();
  const stream = openFrameStream(wire.duplex, never, () => undefined);
  stream.send(bye(1));
  stream.send(bye(2));
  expect(wire.written.length).toBe(1);
  wire.readOne();
  expect(wire.written.map((text) => JSON.parse(text) as unknown)).toEqual([bye(1), bye(2)]);
});

test("a frame that is already being written may be larger than the send queue's limit, because only waiting frames count towards it", () => {
  const wire = makeWire();
  const stream = openFrameStream(wire.duplex, never, () => undefined);
  const reasons: string[] = [];
  stream.onClose((reason) => reasons.push(reason));
  stream.send(bye(1_000_000));
  stream.send(bye(1_000));
  expect(reasons).toEqual([]);
});

test("a stream's send queue accepts one oversized frame along with small ones, but a second oversized frame closes the stream", () => {
  const wire = makeWire();
  const stream = openFrameStream(wire.duplex, never, () => undefined);
  const reasons: string[] = [];
  stream.onClose((reason) => reasons.push(reason));
  for (const length of [200_000, 100_000, 1_000]) stream.send(bye(length));
  expect(reasons).toEqual([]);
  wire.readOne();
  stream.send(bye(100_000));
  expect(reasons).toEqual([]);
  stream.send(bye(100_000));
  expect(reasons).toHaveLength(1);
});

test("a frame stream whose peer stops reading is closed as stuck", () => {
  const wire = makeWire();
  let released = 0;
  const stream = openFrameStream(wire.duplex, never, () => (released += 1));
  const reasons: string[] = [];
  stream.onClose((reason) => reasons.push(reason));
  for (let count = 0; count < 70; count++) stream.send(bye(1_000));
  expect(reasons).toHaveLength(1);
  expect(reasons[0]).toMatch(/^stuck: \d+ bytes are queued/);
  expect(released).toBe(1);
});

test("incoming frames are delivered in order, however the bytes are split", async () => {
  const wire = makeWire();
  const stream = openFrameStream(wire.duplex, never, () => undefined);
  const frames: AgentFrame[] = [];
  const got = new Promise<void>((resolve) => {
    stream.onFrame((frame) => {
      frames.push(frame);
      if (frames.length === 2) resolve();
    });
  });
  wire.duplex.push('{"type":"heartbeat","se');
  wire.duplex.push('q":1}\n{"type":"heartbeat","seq":2}\n');
  await got;
  expect(frames).toEqual([
    { type: "heartbeat", seq: 1 },
    { type: "heartbeat", seq: 2 },
  ]);
});

test("input that is not a valid frame closes the stream with the reason", async () => {
  const wire = makeWire();
  const stream = openFrameStream(wire.duplex, never, () => undefined);
  stream.onFrame(() => undefined);
  const reason = new Promise<string>((resolve) => stream.onClose(resolve));
  wire.duplex.push("hello\n");
  expect(await reason).toContain("not JSON");
});

test("when its connection closes, a frame stream reports the same close reason", async () => {
  const wire = makeWire();
  const stream = openFrameStream(wire.duplex, Promise.resolve("the host stopped answering"), () => undefined);
  expect(await new Promise<string>((resolve) => stream.onClose(resolve))).toBe("the host stopped answering");
});

describe("lease renewals", () => {
  const first: LeaseRenewal = {
    type: "leaseRenewal",
    seq: 1,
    epoch: 3,
    nonce: "n",
    leaseMs: 6_000,
    coordinatorTimeMs: 9,
  };
  const changes: readonly Partial<LeaseRenewal>[] = [
    {},
    {},
    { assignmentsVersion: { epoch: 3, generation: 1 } },
    { assignmentsVersion: { epoch: 3, generation: 1 } },
    { assignmentsVersion: { epoch: 3, generation: 2 } },
    {},
    { leaseMs: 9_000 },
    { leaseMs: 9_000 },
  ];
  const renewals = changes.map((change, seq) => ({ ...first, ...change, seq, coordinatorTimeMs: 2_000 * seq }));

  /** Sends the renewals to an agent whose challenge has these fields, and returns the lines on the wire. */
  async function linesFor(challenge: object): Promise<readonly string[]> {
    const wire = makeWire();
    const stream = openFrameStream(wire.duplex, never, () => undefined);
    const received = new Promise((resolve) => stream.onFrame(resolve));
    wire.duplex.push(`${JSON.stringify({ type: "challenge", ...challenge })}\n`);
    await received;
    for (const renewal of renewals) {
      stream.send(renewal);
      wire.readOne();
    }
    return wire.written;
  }

  const isShort = (line: string): boolean => !line.includes("leaseMs");

  test("a lease renewal that repeats the previous one is sent in short form, and the agent reads it whole", async () => {
    const lines = await linesFor({ readsShortRenewals: true });
    expect(lines.map(isShort)).toEqual([false, true, false, true, false, false, false, true]);
    expect(new FrameDecoder().push(Buffer.from(lines.join("")))).toStrictEqual(renewals);
  });

  test("an older agent gets only whole lease renewals", async () => {
    expect((await linesFor({})).map(isShort)).toEqual(renewals.map(() => false));
  });

  test("a short lease renewal that follows no whole one is an error", async () => {
    const [, short = ""] = await linesFor({ readsShortRenewals: true });
    expect(() => new FrameDecoder().push(Buffer.from(short))).toThrow("came before a whole one");
  });
});
