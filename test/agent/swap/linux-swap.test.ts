// Tests what the agent reads about a host's swap, and the limits that it writes, with copies of the kernel's files. The
// scripts that add and remove swap run only in a virtual machine (test/lab/kernel/sleeping-stacks.test.ts).

import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { release } from "node:os";
import { expect, test } from "vitest";
import { createSwapHost } from "#workers/agent/swap/linux-swap.ts";
import { folderWith, swapsOf } from "../host/kernel-files.ts";

const [SITE, WEB] = ["a".repeat(64), "b".repeat(64)];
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
  ["hasSwapAccounting", { "sys/fs/cgroup/memory/memory.memsw.usage_in_bytes": "" }],
  ["hasSwapAccounting", { "sys/fs/cgroup/cgroup.controllers": "", "sys/fs/cgroup/system.slice/memory.swap.max": "" }],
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

test.each([
  ["v2", "sys/fs/cgroup", "memory.swap.max", "max", { "sys/fs/cgroup/cgroup.controllers": "" }],
  ["v1", "sys/fs/cgroup/memory", "memory.swappiness", "60", {}],
])(
  "only stacks that sleep may use the swap, until any later agent undoes that: cgroup %s",
  (_, top, file, open, more) => {
    const allowed = [
      "system.slice",
      "system.slice/system-davit_t.slice",
      `system.slice/system-davit_t.slice/docker-${SITE}.scope`,
    ];
    const others = [`docker/${WEB}`, "system.slice/docker.service", "user.slice/user-0.slice/session-1.scope"];
    const files = [...allowed, ...others].map((cgroup) => [`${top}/${cgroup}/${file}`, `${open}\n`]);
    const root = folderWith({
      ...more,
      ...Object.fromEntries(files),
      [`${top}/system.slice/never.service/${file}`]: "0",
    });
    const pathOf = (cgroup: string) => `${root}/${top}/${cgroup}/${file}`;
    const limitsOf = (cgroups: readonly string[]) =>
      cgroups.map((cgroup) => readFileSync(pathOf(cgroup), "utf8").trim());
    // The agent does not know the new container yet.
    hostAt(root).reserveFor(new Set());
    hostAt(root).reserveFor(new Set([SITE]));
    expect([...limitsOf(allowed), ...limitsOf(others)]).toEqual([open, open, open, "0", "0", "0"]);
    // Docker changes a limit while davit's is set, and again just before it is undone.
    writeFileSync(pathOf(`docker/${WEB}`), "50");
    hostAt(root).reserveFor(new Set([SITE]));
    expect(limitsOf(others)).toEqual(["0", "0", "0"]);
    writeFileSync(pathOf("system.slice/docker.service"), "7");
    hostAt(root).endReservation();
    expect(limitsOf([...others, "system.slice/never.service"])).toEqual(["50", "7", open, "0"]);
    expect(existsSync(`${root}/swap-limits`)).toBe(false);
  },
);
