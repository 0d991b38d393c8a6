// Tests what the agent reads about a host's swap, and the limits that it writes, with copies of the kernel's files. The
// scripts that add and remove swap run only in a virtual machine (test/lab/kernel/sleeping-stacks.test.ts).

import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { release } from "node:os";
import { expect, test } from "vitest";
import { createSwapHost } from "#workers/agent/swap/linux-swap.ts";
import { folderWith, swapsOf } from "../host/kernel-files.ts";

const MODULES = `lib/modules/${release()}`;

function hostAt(root: string) {
  const run = async () => ({ exitCode: 1, stdout: "", stderr: "fallocate: No space left on device\n" });
  return createSwapHost(root, { stateDir: `${root}/state`, runtimeDir: root }, run);
}

const factsWith = (files: Readonly<Record<string, string>>) => hostAt(folderWith(files)).readFacts();

test("a piece is found by its file or by its device, and zram is the host's own swap", () => {
  const facts = factsWith({
    "state/swap/davit-swap-1": "",
    "state/swap/notes": "",
    "sys/block/dm-0/dm/name": "vg-root\n",
    "sys/block/dm-1/dm/name": "davit-swap-2\n",
    "proc/swaps": swapsOf(["/dev/zram0", 8, 1], ["/dev/dm-1", 4, 2]),
  });
  expect(facts.pieces).toEqual(["davit-swap-1", "davit-swap-2"]);
  expect(facts.areas).toEqual([
    { piece: undefined, bytes: 8_192, usedBytes: 1_024 },
    { piece: "davit-swap-2", bytes: 4_096, usedBytes: 2_048 },
  ]);
});

test.each([
  ["isContainer", { "run/systemd/container": "systemd-nspawn\n" }],
  ["hasDmsetup", { "usr/sbin/dmsetup": "" }],
  ["hasDmCrypt", { [`${MODULES}/kernel/drivers/md/dm-crypt.ko.xz`]: "" }],
  ["hasDmCrypt", { [`${MODULES}/modules.builtin`]: "kernel/drivers/md/dm-crypt.ko\n" }],
  ["hasDmCrypt", { [`${MODULES}/modules.builtin`]: "" }],
  ["hasCgroupV2", { "proc/mounts": "cgroup2 /sys/fs/cgroup cgroup2 rw,nosuid,nsdelegate,memory_recursiveprot 0 0\n" }],
  ["hasSwapAccounting", { "sys/fs/cgroup/system.slice/memory.swap.max": "" }],
] as const)("%s is known from the files %j", (fact, files) => {
  const bare = { [`${MODULES}/modules.builtin`]: "kernel/fs/ext4/ext4.ko\n" };
  expect([factsWith(bare)[fact], factsWith({ ...bare, ...files })[fact]]).toEqual([false, true]);
});

test("a state folder on another file system than ext4 or XFS is not safe for swap", () => {
  const host = createSwapHost(folderWith({}), { stateDir: "/proc", runtimeDir: "/proc" }, () => expect.fail("no run"));
  expect(host.readFacts().hasSafeFileSystem).toBe(false);
});

test("a script that fails says why", async () => {
  await expect(hostAt(folderWith({})).add("davit-swap-1", 1)).rejects.toThrow("No space left");
});

const CGROUPS = "sys/fs/cgroup";
const SLICE = `${CGROUPS}/davit_sleep.slice`;

test("only stacks that sleep may use the swap, until any later agent undoes that", () => {
  const limits = { "davit_sleep.slice": "max", "system.slice": "max", "user.slice": "50", "never.slice": "0" };
  const pathOf = (name: string) => `${CGROUPS}/${name}/memory.swap.max`;
  const root = folderWith(Object.fromEntries(Object.entries(limits).map(([name, value]) => [pathOf(name), value])));
  const readLimits = () => Object.keys(limits).map((name) => readFileSync(`${root}/${pathOf(name)}`, "utf8"));
  hostAt(root).reserve();
  expect(readLimits()).toEqual(["max", "0", "0", "0"]);
  // systemd changes a limit while davit's is set, and again just before it is undone.
  writeFileSync(`${root}/${pathOf("user.slice")}`, "60");
  hostAt(root).reserve();
  expect(readLimits()).toEqual(["max", "0", "0", "0"]);
  writeFileSync(`${root}/${pathOf("system.slice")}`, "7");
  hostAt(root).endReservation();
  expect([readLimits(), existsSync(`${root}/swap-limits`)]).toEqual([["max", "7", "60", "0"], false]);
});

test("the stacks' own memory has no cached files, and their limit is read as it was set", async () => {
  const { slice } = hostAt(
    folderWith({
      [`${SLICE}/memory.current`]: "1000\n",
      [`${SLICE}/memory.stat`]: "anon 500\ninactive_file 200\nactive_file 100\nslab_reclaimable 50\n",
      [`${SLICE}/memory.high`]: "max\n",
    }),
  );
  expect(slice.read()).toEqual({ ownBytes: 650, limitBytes: Infinity });
  await slice.setLimit(4_096);
  expect(slice.read().limitBytes).toBe(4_096);
  await slice.setLimit(Infinity);
  expect(slice.read().limitBytes).toBe(Infinity);
});

test.each([
  ["open", "max", true],
  ["closed", "0", false],
  ["unused", "max", false],
] as const)("with a gate that is %s, the stacks' swap is limited to %s", (state, limit, isProtected) => {
  const root = folderWith({ [`${SLICE}/memory.min`]: "1", [`${SLICE}/memory.swap.max`]: "1" });
  const read = (file: string) => readFileSync(`${root}/${SLICE}/${file}`, "utf8");
  hostAt(root).slice.setGate(state);
  expect([read("memory.swap.max"), read("memory.min") !== "0"]).toEqual([limit, isProtected]);
});
