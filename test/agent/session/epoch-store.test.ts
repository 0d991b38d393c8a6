// Tests two coordinator epochs that open sessions at the same moment, as happens when a suspended host resumes. The
// newer epoch must be the one that is stored in the end.

import { describe, expect, test } from "vitest";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import { settle } from "#test/fakes/fake-clock.ts";
import { MemoryDisk } from "#test/fakes/memory-disk.ts";
import { EpochStore } from "#workers/agent/session/epoch-store.ts";

const A = { epoch: 1, nonce: "a" };
const B = { epoch: 2, nonce: "b" };
const C = { epoch: 3, nonce: "c" };
const AFTER_A: EpochHistory = [A, B];
const AFTER_B: EpochHistory = [A, B, C];

async function acceptConcurrently(
  ...first: readonly EpochHistory[]
): Promise<{ disk: MemoryDisk; kinds: readonly string[] }> {
  const disk = new MemoryDisk();
  const keeper = await EpochStore.load(disk);
  await keeper.accept(A, [A]);
  const release = disk.blockWrites();
  const openings = first.map((chain) => keeper.accept(chain.at(-1) ?? A, chain));
  await settle();
  release();
  const kinds = (await Promise.all(openings)).map(({ kind }) => kind);
  return { disk, kinds };
}

describe("two concurrent session handshakes", () => {
  test("when two coordinators connect concurrently, the one with the older epoch first, the agent accepts both and stores the newer epoch", async () => {
    const { disk, kinds } = await acceptConcurrently(AFTER_A, AFTER_B);
    expect(kinds).toEqual(["accepted", "accepted"]);
    expect(JSON.parse(disk.durable.get("epoch.json") ?? "")).toEqual(C);
  });

  test("when two coordinators connect concurrently and the one with the newer epoch is first, the agent refuses the one with the older epoch", async () => {
    const { disk, kinds } = await acceptConcurrently(AFTER_B, AFTER_A);
    expect(kinds).toEqual(["accepted", "forked"]);
    expect(JSON.parse(disk.durable.get("epoch.json") ?? "")).toEqual(C);
  });
});
