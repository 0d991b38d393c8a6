// Tests the memory guard on a host with stacks that sleep and davit's swap. The simulation tests it without them.

import { expect, test } from "vitest";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import type { MemoryReader } from "#workers/agent/host/task-memory.ts";
import { MemoryGuard } from "#workers/agent/monitors/memory-guard.ts";
import { taskAssignmentOf } from "../agent-world.ts";

const MIB = 1024 ** 2;
const MINUTE = 60_000;
const SLEEPS = { stackIdleMs: MINUTE };

/** The sizes are in MiB. */
type Use = { resident: number; swapped?: number; isFrozen?: boolean; task?: Partial<TaskAssignment> };

/** The host has 1,000 MiB, of which 200 are not the tasks'. The guard has seen the tasks at their first sizes. */
async function start<Name extends string>(swap: number, uses: Record<Name, Use>) {
  const clock = new FakeClock();
  const all = new Map<string, Use>(Object.entries(uses));
  const host = { stalledMs: 0, ended: [] as string[] };
  const sum = (part: "resident" | "swapped") => all.values().reduce((total, use) => total + (use[part] ?? 0), 0);
  const reader: MemoryReader = {
    readHost: () => ({
      totalBytes: 1_000 * MIB,
      availableBytes: (800 - sum("resident")) * MIB,
      usedBytes: (200 + sum("resident") + sum("swapped")) * MIB,
      freeSwapBytes: { own: 0, davit: (swap - sum("swapped")) * MIB },
    }),
    readStalledMs: () => host.stalledMs,
    readContainer({ id }) {
      const use = all.get(id);
      return use && { residentBytes: use.resident * MIB, swappedBytes: (use.swapped ?? 0) * MIB };
    },
    isFrozen: ({ id }) => all.get(id)?.isFrozen === true,
    programsOf: () => [],
    setOomScore: () => {},
    kill({ id }) {
      host.ended.push(id);
      all.delete(id);
    },
  };
  const containers = [...all].map(([id, { task }], index) => ({
    task: taskAssignmentOf(index + 1, task),
    container: { id, name: id, labels: {}, state: "running", imageId: "", startedAtMs: clock.nowMs() } as const,
  }));
  const context = { clock, log: silentLog, containers: () => containers, failAttempt: () => {}, onChange: () => {} };
  const guard = new MemoryGuard(context, reader);
  guard.start();
  await clock.advance(2 * MINUTE);
  const stall = async (seconds: number) => {
    for (let step = 0; step < seconds * 10; step++) {
      host.stalledMs += 90;
      await clock.advance(100);
    }
  };
  return { uses, guard, ended: host.ended, stall, wait: () => clock.advance(MINUTE) };
}

test("a wake that fills the memory ends no task, not even one that has grown earlier", async () => {
  const { uses, ended, wait } = await start(2_000, {
    site: { resident: 0, swapped: 690, isFrozen: true, task: SLEEPS },
    web: { resident: 20 },
  });
  uses.web.resident = 100;
  await wait();
  Object.assign(uses.site, { resident: 690, swapped: 0, isFrozen: false });
  await wait();
  expect(ended).toEqual([]);
});

test("a wake is no growth even if other stacks have filled the swap meanwhile", async () => {
  const { uses, ended, wait } = await start(790, {
    site: { resident: 0, swapped: 790, isFrozen: true, task: SLEEPS },
    next: { resident: 0, isFrozen: true, task: SLEEPS },
  });
  Object.assign(uses.site, { resident: 790, swapped: 0, isFrozen: false });
  Object.assign(uses.next, { swapped: 790 });
  await wait();
  expect(ended).toEqual([]);
});

test("the stall of a wake ends no other task, but one that lasts does", async () => {
  const { uses, ended, wait, stall } = await start(2_000, {
    site: { resident: 0, swapped: 60, isFrozen: true, task: SLEEPS },
    web: { resident: 500 },
  });
  uses.web.resident = 700;
  await wait();
  Object.assign(uses.site, { resident: 60, swapped: 0, isFrozen: false });
  await stall(10);
  expect(ended).toEqual([]);
  await stall(10);
  expect(ended).toEqual(["web"]);
});

test("a leak in another task is ended once the stacks have made room, although davit's swap is nearly empty", async () => {
  const { uses, ended, wait } = await start(2_000, { site: { resident: 300, task: SLEEPS }, leak: { resident: 50 } });
  uses.leak.resident = 490;
  await wait();
  expect(ended).toEqual([]);
  Object.assign(uses.site, { resident: 10, swapped: 290 });
  uses.leak.resident = 770;
  await wait();
  expect(ended).toEqual(["leak"]);
});

test("a stack whose file forbids swap makes no room", async () => {
  const { container, resources } = taskAssignmentOf(1);
  const task = {
    ...SLEEPS,
    container: { ...container, runtime: { memorySwapBytes: 400 * MIB } },
    resources: { ...resources, limits: { ...resources.limits, memoryBytes: 400 * MIB } },
  };
  const { uses, ended, wait } = await start(2_000, { site: { resident: 300, task }, leak: { resident: 50 } });
  uses.leak.resident = 490;
  await wait();
  expect(ended).toEqual(["leak"]);
});

test("a leak in a stack that sleeps is ended when the swap is full", async () => {
  const { uses, ended, wait } = await start(2_000, { site: { resident: 50, task: SLEEPS } });
  Object.assign(uses.site, { resident: 790, swapped: 1_500 });
  await wait();
  expect(ended).toEqual([]);
  Object.assign(uses.site, { swapped: 1_990 });
  await wait();
  expect(ended).toEqual(["site"]);
});

test.each([
  ["is frozen", { resident: 400, swapped: 100, isFrozen: true }, 390],
  ["has its growth in swap", { resident: 10, swapped: 1_000 }, 780],
])("a task that has grown more is not ended for another's leak if it %s", async (_, grown, leaked) => {
  const { uses, ended, wait } = await start(grown.swapped, {
    site: { resident: 10, task: SLEEPS },
    leak: { resident: 50 },
  });
  Object.assign(uses.site, grown);
  uses.leak.resident = leaked;
  await wait();
  expect(ended).toEqual(["leak"]);
});

test.each([
  [2_000, 300],
  [100, 100],
  [0, 0],
])("with %d MiB of swap, a stack of 300 MiB can give up %d MiB", async (swap, expected) => {
  const { guard } = await start(swap, { site: { resident: 300, task: SLEEPS }, web: { resident: 200 } });
  expect(guard.readSwappableBytes()).toBe(expected * MIB);
});
