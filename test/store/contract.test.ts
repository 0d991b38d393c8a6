// Runs the shared store test suite against the SQLite store and the simulator's store.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll } from "vitest";
import { openStore } from "#store/open.ts";
import { SimMemberStore } from "#test/sim/fakes/sim-member-store.ts";
import { SimStore, StoreFile } from "#test/sim/fakes/sim-store.ts";
import { Lifetime, Scheduler } from "#test/sim/kernel/scheduler.ts";
import { SeededRandom } from "#test/sim/kernel/seeded-random.ts";
import { describeStore } from "./contract.ts";
import { describeMemberStore } from "./member-contract.ts";

const made: string[] = [];
afterAll(() => {
  for (const dir of made) rmSync(dir, { recursive: true, force: true });
});

function newSqlitePlace() {
  const dataDir = mkdtempSync(join(tmpdir(), "davit-contract-"));
  made.push(dataDir);
  return {
    open: async () => (await openStore({ dataDir, clock: { nowMs: () => 1 }, defersPairMigration: true })).store,
  };
}

describeStore("SQLite", newSqlitePlace, (asked) => asked);
describeMemberStore("SQLite", newSqlitePlace, (asked) => asked);

const scheduler = new Scheduler();

function newSimulatedPlace<Opened>(Kind: new (...input: ConstructorParameters<typeof SimStore>) => Opened) {
  const file = new StoreFile();
  return { open: async () => new Kind(file, scheduler, new SeededRandom("contract"), new Lifetime("test")) };
}

async function settle<Result>(asked: Promise<Result>): Promise<Result> {
  scheduler.runUntil(scheduler.nowMs + 1_000);
  return await asked;
}

describeStore("simulated", () => newSimulatedPlace(SimStore), settle);
describeStore("simulated member's", () => newSimulatedPlace(SimMemberStore), settle);
describeMemberStore("simulated", () => newSimulatedPlace(SimMemberStore), settle);
