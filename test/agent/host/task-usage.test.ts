// Tests how the agent reads what tasks take of the disk and the memory, with real folders and with copies of the kernel's
// files.

import { linkSync, readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { createDiskReader, upperDirectoryIn } from "#workers/agent/host/task-folders.ts";
import { createMemoryReader } from "#workers/agent/host/task-memory.ts";
import { runOnHost } from "#workers/agent/os/run-command.ts";
import { folderWith, swapsOf } from "./kernel-files.ts";

const MIB = 1024 ** 2;
const CONTAINER = { id: "c".repeat(64), pid: 7 };

test("folders are measured whatever their files are called, without those on other disks or behind links", async () => {
  const bytes = (mib: number) => Buffer.alloc(mib * MIB, 1);
  const root = folderWith({ "-a b/x\ty\n.log": bytes(3), "-a b/d/small": bytes(2), "other/large": bytes(9) });
  symlinkSync(join(root, "other"), join(root, "-a b/link"));
  linkSync(join(root, "-a b/d/small"), join(root, "-a b/same"));
  const reader = createDiskReader(runOnHost, () => root);
  const paths = new Map(Object.entries({ a: join(root, "-a b"), gone: join(root, "gone"), elsewhere: "/proc/1" }));
  const sizes = await reader.measure("containers", paths);
  expect([...sizes].map(([key, size]) => [key, Math.round(size / MIB)])).toEqual([["a", 5]]);
  expect((await reader.largestFiles(join(root, "-a b")))[0]).toEqual({ path: "/x\ty\n.log", bytes: 3 * MIB });
});

test("the folder of a container's own files is that of its root mount, with any characters", async () => {
  const mountinfo = (upper: string) =>
    `9 8 0:5 / /data rw - overlay overlay rw,lowerdir=/l,upperdir=/other,workdir=/w\n8 1 0:4 / / rw,relatime master:1 - overlay overlay rw,lowerdir=/l:/m,upperdir=${upper},workdir=/w\n`;
  await fc.assert(
    fc.property(fc.string({ unit: fc.constantFrom("a", "/", " ", ",", "\\", "0", "\n") }), (name) => {
      const escaped = name.replaceAll(/[ ,\\\n]/g, (one) => `\\${one.codePointAt(0)?.toString(8).padStart(3, "0")}`);
      expect(upperDirectoryIn(mountinfo(`/${escaped}`))).toBe(`/${name}`);
    }),
  );
  expect(upperDirectoryIn("8 1 0:4 /sub / rw - btrfs /dev/sda rw\n")).toBeUndefined();
});

test.each([
  [
    "v2",
    "0::/system.slice/docker-ID.scope",
    "system.slice/docker-ID.scope",
    "anon 100\nfile 9000\nshmem 20\nanon_thp 50\n",
    "3\n",
  ],
  [
    "v1",
    "5:memory:/docker/ID\n0::/",
    "memory/docker/ID",
    "rss 1\ntotal_cache 9000\ntotal_rss 100\ntotal_rss_huge 50\ntotal_shmem 20\ntotal_swap 3\n",
    "",
  ],
])(
  "a container's memory counts swap but no cached files, and a kill reaches all its processes: cgroup %s",
  (_, cgroups, group, stat, swap) => {
    const folder = `sys/fs/cgroup/${group.replace("ID", CONTAINER.id)}`;
    const root = folderWith({
      "proc/7/cgroup": cgroups.replace("ID", CONTAINER.id),
      "proc/7/comm": "tini\n",
      "proc/8/comm": "postgres\n",
      [`${folder}/memory.stat`]: stat,
      [`${folder}/memory.swap.current`]: swap,
      [`${folder}/cgroup.procs`]: "7\n8\n",
    });
    const killed: number[] = [];
    const reader = createMemoryReader(root, (pid) => void killed.push(pid));
    expect([reader.readContainer(CONTAINER), reader.programsOf(CONTAINER)]).toEqual([
      { residentBytes: 120, swappedBytes: 3 },
      ["tini", "postgres"],
    ]);
    // Its process ID now belongs to a process of another container.
    reader.kill({ id: "d".repeat(64), pid: 7 });
    expect(killed).toEqual([]);
    reader.kill(CONTAINER);
    expect(killed).toEqual([7, 8]);
    reader.setOomScore(CONTAINER, -500);
    expect(readFileSync(`${root}/proc/8/oom_score_adj`, "utf8")).toBe("-500");
  },
);

test("free swap counts as available memory, and a kernel that counts no stalls has none", () => {
  const meminfo = "MemTotal: 1000 kB\nMemAvailable: 10 kB\nSwapTotal: 500 kB\nSwapFree: 300 kB\n";
  const pressure = "some avg10=1.00 total=9000\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=4000\n";
  const reader = (files: Record<string, string>) => createMemoryReader(folderWith(files), () => {});
  expect(reader({ "proc/meminfo": meminfo }).readHost()).toEqual({
    totalBytes: 1_024_000,
    availableBytes: 317_440,
    usedBytes: 1_218_560,
    freeSwapBytes: { own: 307_200, davit: 0 },
  });
  expect([reader({ "proc/pressure/memory": pressure }).readStalledMs(), reader({}).readStalledMs()]).toEqual([4, 0]);
});

test("davit's swap is not available to all, and a page that is in memory and in swap is used once", () => {
  const root = folderWith({
    "proc/meminfo": "MemTotal: 1000 kB\nMemAvailable: 10 kB\nSwapCached: 50 kB\nSwapTotal: 700 kB\nSwapFree: 400 kB\n",
    "proc/swaps": swapsOf(["/dev/dm-0", 100, 0], ["/dev/dm-1", 400, 300], ["/dev/mapper/davit-swap-2", 200, 0]),
    "sys/block/dm-0/dm/name": "vg-swap\n",
    "sys/block/dm-1/dm/name": "davit-swap-1\n",
  });
  expect(createMemoryReader(root, () => {}).readHost()).toMatchObject({
    availableBytes: 110 * 1024,
    usedBytes: 1_240 * 1024,
    freeSwapBytes: { own: 100 * 1024, davit: 350 * 1024 },
  });
});

function readerWith(groupFiles: Readonly<Record<string, string>>, others: Readonly<Record<string, string>> = {}) {
  const files = Object.entries(groupFiles).map(([name, text]) => [`sys/fs/cgroup/${CONTAINER.id}/${name}`, text]);
  const root = folderWith({ "proc/7/cgroup": `0::/${CONTAINER.id}`, ...Object.fromEntries(files), ...others });
  return createMemoryReader(root, () => {});
}

test.each([
  ["before its first sleep", "anon 900\nactive_anon 900\nswapcached 0\n", "0", 0],
  ["while its pages are written", "anon 0\ninactive_anon 900\nswapcached 900\n", "900", 0],
  ["asleep", "anon 10\ninactive_anon 10\nswapcached 0\n", "890", 890],
  ["after a wake", "anon 600\nactive_anon 600\ninactive_anon 100\nswapcached 690\n", "890", 200],
])("a container has the same size %s", (_, stat, swap, swappedBytes) => {
  const reader = readerWith({ "memory.stat": stat, "memory.swap.current": swap });
  expect(reader.readContainer(CONTAINER)).toEqual({ residentBytes: 900 - swappedBytes, swappedBytes });
});

test("if the kernel does not count swap by cgroup, that of a container's processes is added up", () => {
  const statuses = { "proc/7/status": "VmSwap:\t   3 kB\n", "proc/8/status": "VmSwap:\t   4 kB\n" };
  const reader = readerWith({ "memory.stat": "anon 5\n", "cgroup.procs": "7\n8\n" }, statuses);
  expect(reader.readContainer(CONTAINER)).toEqual({ residentBytes: 5, swappedBytes: 7 * 1024 });
});

test("a container counts as frozen only while its cgroup is", () => {
  const isFrozen = (text: string, pid = 7) => readerWith({ "cgroup.freeze": text }).isFrozen({ ...CONTAINER, pid });
  expect([isFrozen("1\n"), isFrozen("0\n"), isFrozen("1\n", 9)]).toEqual([true, false, false]);
});
