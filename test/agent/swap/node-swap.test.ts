// Tests when a node gets and loses davit's swap, and how much, on a model of the kernel and the disk.

import { expect, test } from "vitest";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import type { SwapArea } from "#workers/agent/host/swap-areas.ts";
import type { ObservedContainer } from "#workers/agent/plan/base/types.ts";
import { NodeSwap, type SwapHost } from "#workers/agent/swap/node-swap.ts";
import type { SwapFacts } from "#workers/agent/swap/plan-swap.ts";
import { taskAssignmentOf } from "../agent-world.ts";

const MIB = 1024 ** 2;
const GIB = 1024 * MIB;
const SITE = taskAssignmentOf(1, { stackIdleMs: 60_000 });
const WEB = taskAssignmentOf(2);
const OWN_SWAP: SwapArea = { piece: undefined, bytes: GIB, usedBytes: 0 };
const ABLE = {
  isContainer: false,
  hasCgroupV2: true,
  hasSwapAccounting: true,
  hasDmCrypt: true,
  hasDmsetup: true,
  hasSafeFileSystem: true,
};

/** Has 2 GiB of memory. */
class Host implements SwapHost {
  readonly clock = new FakeClock();
  readonly files = new Map<string, number>();
  areas: SwapArea[] = [];
  facts: Partial<SwapFacts> = {};
  disk = { totalBytes: 100 * GIB, otherBytes: 10 * GIB };
  availableBytes = GIB;
  stackBytes = 100 * MIB;
  tasks: readonly TaskAssignment[] = [];
  containers: readonly ObservedContainer[] = [];
  isReserved = false;
  gate = "";
  readonly slice = {
    read: () => ({ ownBytes: 0, limitBytes: Infinity }),
    setGate: (state: string) => void (this.gate = state),
    setLimit: async () => undefined,
  };
  isAddBroken = false;
  counts = { reads: 0, adds: 0, changes: 0 };
  swap = this.startAgent();

  startAgent() {
    const context = {
      clock: this.clock,
      log: silentLog,
      onChange: () => this.counts.changes++,
      tasks: () => new Map(this.tasks.map((task) => [task.taskId, task])),
      containers: () => this.containers,
    };
    const freeSwapBytes = { own: 0, davit: 0 };
    const swap = new NodeSwap(context, this, {
      readHost: () => ({ totalBytes: 2 * GIB, availableBytes: this.availableBytes, usedBytes: 0, freeSwapBytes }),
      readContainer: () => ({ residentBytes: 10 * MIB, swappedBytes: this.stackBytes - 10 * MIB }),
    });
    swap.start();
    return swap;
  }

  /** Each task of `running` has a container. */
  async run(tasks = this.tasks, running = tasks, durationMs = 10_000) {
    this.tasks = tasks;
    this.containers = running.map(({ taskId: id }, index) => {
      return { id, name: id, labels: { "davit.task": id }, state: "running", imageId: "", pid: index + 1 };
    });
    this.swap.update();
    await this.clock.advance(durationMs);
    return this.areas.flatMap(({ piece, bytes }) => (piece === undefined ? [] : bytes / MIB));
  }

  fill(usedBytes: number) {
    this.areas = this.areas.map((area) => ({ ...area, usedBytes }));
  }

  readFacts() {
    this.counts.reads++;
    const { totalBytes, otherBytes } = this.disk;
    const freeBytes = this.files.values().reduce((free, bytes) => free - bytes, totalBytes - otherBytes);
    return {
      ...ABLE,
      areas: this.areas,
      pieces: [...this.files.keys()],
      disk: { freeBytes, totalBytes },
      ...this.facts,
    };
  }

  async add(piece: string, bytes: number) {
    this.counts.adds++;
    this.files.set(piece, bytes);
    if (this.isAddBroken || !this.isReserved) throw new Error("no swap");
    this.areas = [...this.areas, { piece, bytes, usedBytes: 0 }];
  }

  async remove(piece: string) {
    this.files.delete(piece);
    this.areas = this.areas.filter((area) => area.piece !== piece);
  }

  reserve() {
    this.isReserved = true;
  }

  endReservation() {
    this.isReserved = false;
  }
}

test("a node has swap from the assignment of a stack that sleeps until its last container has stopped", async () => {
  const host = new Host();
  expect(await host.run([WEB])).toEqual([]);
  expect(await host.run([WEB, SITE], [WEB], 0)).toEqual([1_024]);
  await host.run([WEB, SITE], [WEB, SITE], 0);
  expect([host.isReserved, host.gate, host.swap.readProblem()]).toEqual([true, "closed", undefined]);
  expect(await host.run([WEB], [WEB, SITE])).toEqual([1_024]);
  expect(await host.run([WEB, { ...SITE, desired: "shutdown" }], [WEB])).toEqual([]);
  expect([host.files.size, host.isReserved, host.gate]).toEqual([0, false, "unused"]);
});

test("a node without a stack that sleeps is looked at only once", async () => {
  const host = new Host();
  await host.run([]);
  await host.run([WEB], [WEB], 3_600_000);
  expect(host.counts.reads).toBe(1);
});

test("a host's own swap is used as it is, and replaces davit's if it comes later", async () => {
  const host = new Host();
  host.areas = [OWN_SWAP];
  host.facts = { hasDmsetup: false };
  expect([await host.run([SITE]), host.isReserved, host.swap.readProblem()]).toEqual([[], false, undefined]);
  const later = new Host();
  await later.run([SITE]);
  later.areas.push(OWN_SWAP);
  expect([await later.run(), later.isReserved]).toEqual([[], false]);
});

test("the swap stays ahead of the stacks, up to eight times the memory, and shrinks with them", async () => {
  const host = new Host();
  host.stackBytes = 3 * GIB;
  expect(await host.run([SITE])).toEqual([1_024, 1_024, 1_024, 1_536]);
  host.stackBytes = 100 * GIB;
  expect((await host.run()).reduce((sum, size) => sum + size)).toBe(16 * 1_024);
  host.stackBytes = 100 * MIB;
  expect(await host.run()).toEqual([1_024, 1_024]);
});

test("the swap leaves room on the disk, and gives pieces back when the disk is low", async () => {
  const host = new Host();
  host.disk = { totalBytes: 10 * GIB, otherBytes: 5 * GIB };
  host.stackBytes = 8 * GIB;
  expect(await host.run([SITE])).toEqual([1_024, 1_024, 512, 160]);
  host.disk.otherBytes = 6.25 * GIB;
  expect(await host.run()).toEqual([1_024, 1_024]);
  expect(host.counts.adds).toBe(4);
});

test("the swap has at most 16 pieces", async () => {
  const host = new Host();
  host.disk = { totalBytes: 10 * GIB, otherBytes: 7.75 * GIB };
  host.stackBytes = 8 * GIB;
  for (let round = 0; round < 20; round++) {
    host.disk.otherBytes -= 128 * MIB;
    await host.run([SITE]);
  }
  expect(host.areas.length).toBe(16);
});

test("a piece stays while its pages would not fit in memory, and others stay out of it", async () => {
  const host = new Host();
  await host.run([SITE]);
  host.fill(900 * MIB);
  host.disk.otherBytes = 95 * GIB;
  expect([await host.run(), await host.run([]), host.isReserved]).toEqual([[1_024], [1_024], true]);
  host.availableBytes = 1.5 * GIB;
  expect(await host.run([])).toEqual([]);
});

test("a new agent keeps the pieces in use, and after a reboot it replaces their files", async () => {
  const host = new Host();
  await host.run([SITE]);
  host.swap.stop();
  host.files.set("davit-swap-2", GIB);
  host.swap = host.startAgent();
  expect([await host.run(), [...host.files.keys()], host.counts.adds]).toEqual([[1_024], ["davit-swap-1"], 1]);
  host.swap.stop();
  host.areas = [];
  host.swap = host.startAgent();
  expect([await host.run(), [...host.files.keys()], host.counts.adds]).toEqual([[1_024], ["davit-swap-1"], 2]);
});

test.each<[Partial<SwapFacts>, string]>([
  [{ isContainer: true }, "container"],
  [{ hasCgroupV2: false }, "cgroup v2"],
  [{ hasSwapAccounting: false }, "swapaccount=1"],
  [{ hasDmCrypt: false }, "dm-crypt"],
  [{ hasSafeFileSystem: false }, "ext4 or XFS"],
  [{ hasDmsetup: false }, "install the package dmsetup"],
  [{ disk: { freeBytes: 2.3 * GIB, totalBytes: 10 * GIB } }, "free space"],
])("a host with %j says beforehand that it cannot get swap, and nothing is tried", async (facts, words) => {
  const host = new Host();
  host.facts = facts;
  expect(host.swap.readProblem()).toContain(words);
  await host.run([SITE]);
  expect([host.counts.adds, host.isReserved]).toEqual([0, false]);
});

test("a host that is a container leaves alone the pieces of the machine around it", async () => {
  const host = new Host();
  host.facts = { isContainer: true };
  host.areas = [{ piece: "davit-swap-1", bytes: GIB, usedBytes: 0 }];
  expect([await host.run([]), host.isReserved]).toEqual([[1_024], false]);
});

test("a failure is reported, leaves nothing behind, and is tried again after a minute", async () => {
  const host = new Host();
  host.isAddBroken = true;
  await host.run([SITE], [SITE], 50_000);
  expect([host.counts, host.files.size, host.isReserved]).toMatchObject([{ adds: 1, changes: 1 }, 0, false]);
  expect(host.swap.readProblem()).toContain("journalctl");
  host.isAddBroken = false;
  expect([await host.run([SITE], [SITE], 20_000), host.swap.readProblem()]).toEqual([[1_024], undefined]);
});
