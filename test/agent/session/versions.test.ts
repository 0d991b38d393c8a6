// Tests the protocol version check in the session handshake, and the advice given when agent and coordinator are
// incompatible.

import { beforeAll, expect, test } from "vitest";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import { agentWith, CoordinatorSide, createKeys, type Keys } from "../coordinator-side.ts";

const CHAIN: EpochHistory = [{ epoch: 1, nonce: "a" }];

let keys: Keys;
beforeAll(async () => {
  keys = await createKeys();
});

test("agent and coordinator each refuse an incompatible protocol version and advise an upgrade", async () => {
  const world = await agentWith(keys).start();
  const side = new CoordinatorSide(keys, CHAIN, world.clock);
  const old = side.connect(world, (link) => {
    link.agent.alter = (frame) => (frame.type === "challenge" ? { ...frame, protocol: 0 } : frame);
  });
  await expect(old.opening).rejects.toThrow("too old for this coordinator: run `davit upgrade`");
  const newer = side.connect(world, (link) => {
    link.agent.alter = (frame) => (frame.type === "challenge" ? { ...frame, protocol: 2 } : frame);
  });
  await expect(newer.opening).rejects.toThrow("newer than this coordinator");
  const young = side.connect(world, (link) => {
    link.coordinator.alter = (frame) => (frame.type === "open" ? { ...frame, protocol: 2 } : frame);
  });
  await expect(young.opening).rejects.toMatchObject({
    code: "not_supported",
    message: expect.stringContaining("too old for this coordinator: run `davit upgrade`"),
  });
});

test("agent and coordinator both announce protocol 1, so that they stay compatible with older versions", async () => {
  const world = await agentWith(keys).start();
  const side = new CoordinatorSide(keys, CHAIN, world.clock);
  const { link, opening } = side.connect(world);
  await opening;
  const said = [...link.agent.sent, ...link.coordinator.sent];
  // version 0.1.0 requires exactly this number from the other side
  expect(said.flatMap((frame) => ("protocol" in frame ? [[frame.type, frame.protocol]] : []))).toEqual([
    ["challenge", 1],
    ["open", 1],
  ]);
});
