// Tests the freezer on a folder with the files of /proc and /sys.

import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { silentLog } from "#test/fakes/silent-log.ts";
import { freezerPathOf, holdFrozen } from "#workers/agent/host/cgroup-freezer.ts";
import type { Clients } from "#workers/agent/sleep/connection-watch.ts";
import { HostFreezer } from "#workers/agent/sleep/host-freezer.ts";

const CONTAINER = { id: "abc", pid: 7, address: "10.210.1.10" };
const root = mkdtempSync(join(tmpdir(), "davit-freezer-"));
let watched: Clients | undefined;
afterAll(() => rmSync(root, { recursive: true }));

function write(path: string, text: string): void {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), text);
}

function newFreezer(): HostFreezer {
  const watchClients = async (_: unknown, clients: Clients) => {
    watched = clients;
    return { change: (next: Clients) => void (watched = next), stop: () => void (watched = undefined) };
  };
  return new HostFreezer({ root, runtimeDir: root, log: silentLog, watchClients });
}

test.each([
  ["v1", "4:freezer:/docker/abc\n0::/docker/abc\n", "freezer/docker/abc/freezer.state", "FROZEN", "THAWED"],
  ["v2", "0::/system.slice/docker-abc.scope/init\n", "system.slice/docker-abc.scope/cgroup.freeze", "1", "0"],
])("with cgroup %s, a new agent thaws what a killed one has frozen", (_version, cgroups, file, frozen, thawed) => {
  const state = (): string => readFileSync(join(root, "sys/fs/cgroup", file), "utf8");
  write("proc/7/cgroup", cgroups);
  write(`sys/fs/cgroup/${file}`, thawed);
  const killed = newFreezer();
  killed.freeze(CONTAINER);
  const record = readFileSync(join(root, "frozen/abc"), "utf8");
  expect(state()).toBe(frozen);
  // What a process holds ends with it, and the kernel's state and the record stay.
  killed.thaw(CONTAINER);
  write("frozen/abc", record);
  write(`sys/fs/cgroup/${file}`, frozen);
  newFreezer().thawLeftovers();
  expect([state(), readdirSync(join(root, "frozen"))]).toEqual([thawed, []]);
});

test("a process that has got the number of a container's ended process is not frozen", () => {
  write("proc/7/cgroup", "0::/system.slice/sshd.service\n");
  expect(() => newFreezer().freeze(CONTAINER)).toThrow("no cgroup");
});

test("a container that sleeps and is paused for a backup runs only when both have ended", () => {
  const [freezer, file] = [newFreezer(), "sys/fs/cgroup/docker/abc/cgroup.freeze"];
  const state = (): string => readFileSync(join(root, file), "utf8");
  write("proc/7/cgroup", "0::/docker/abc\n");
  write(file, "0");
  freezer.freeze(CONTAINER);
  expect([holdFrozen(freezerPathOf(root, "abc", 7))(), state()]).toEqual(["was_frozen", "1"]);
  const endPause = holdFrozen(freezerPathOf(root, "abc", 7));
  freezer.thaw(CONTAINER);
  expect(state()).toBe("1");
  expect([endPause(), state()]).toEqual(["was_frozen", "0"]);
});

const [OWN, INSIDER, GATEWAY] = ["0A01D20A", "0B01D20A", "0101D20A"];
const MAPPED = "0000000000000000FFFF0000";

test.each([
  ["an open connection to its port", `${OWN}:1F90 ${GATEWAY}:1538 01`, true],
  ["such a connection to a socket for IPv6", `${MAPPED}${OWN}:1F90 ${MAPPED}${GATEWAY}:1538 01`, true],
  ["a closed connection to its port", `${OWN}:1F90 ${GATEWAY}:1538 06`, false],
  ["its own connection to a database", `${OWN}:C001 ${GATEWAY}:1538 01`, false],
  ["a connection from its stack", `${OWN}:1F90 ${INSIDER}:1538 01`, false],
  ["one from its stack to a socket for IPv6", `${MAPPED}${OWN}:1F90 ${MAPPED}${INSIDER}:1538 01`, false],
  ["a connection from itself", "0200007F:1F90 0100007F:1538 01", false],
])("whether a container with %s has a client follows from its sockets", (_what, socket, hasClient) => {
  write("proc/7/net/tcp", `   0: 00000000:1F90 00000000:0000 0A 0\n   1: ${socket} 0\n`);
  expect(newFreezer().hasClients(CONTAINER, ["10.210.1.11"])).toBe(hasClient);
});

test("the watch covers the UDP ports that a container serves, and not those of its own questions", async () => {
  const sockets = [
    "00000000:CA6C 00000000:0000 07",
    `${OWN}:9C40 ${GATEWAY}:0035 01`,
    "0B00007F:8000 00000000:0000 07",
  ];
  write("proc/7/net/udp", sockets.map((socket, index) => `  ${index}: ${socket} 0\n`).join(""));
  await newFreezer().watchConnections(CONTAINER, [], () => undefined);
  expect(watched).toEqual({ address: CONTAINER.address, insiders: [], udpPorts: [51_820] });
});

test("a UDP port that a container has opened during its idle time wakes it too", async () => {
  const freezer = newFreezer();
  write("proc/7/cgroup", "0::/docker/abc\n");
  write("sys/fs/cgroup/docker/abc/cgroup.freeze", "0");
  write("proc/7/net/udp", "");
  await freezer.watchConnections(CONTAINER, [], () => undefined);
  write("proc/7/net/udp", "  0: 00000000:CA6C 00000000:0000 07 0\n");
  freezer.freeze(CONTAINER);
  expect(watched?.udpPorts).toEqual([51_820]);
  freezer.thaw(CONTAINER);
});

test.each([
  ["v1", "5:memory:/docker/abc\n", "memory/docker/abc", "memory.force_empty", "0"],
  ["v2", "0::/docker/abc\n", "docker/abc", "memory.reclaim", "9000000"],
])("with cgroup %s, memory is moved to swap only if it fits there", async (_version, cgroups, folder, file, value) => {
  const swapOut = async (freeKiB: number) => {
    write("proc/meminfo", `SwapFree: ${freeKiB} kB\n`);
    const isDone = await newFreezer().swapOut([CONTAINER], new AbortController().signal);
    return [isDone, readFileSync(join(root, "sys/fs/cgroup", folder, file), "utf8")];
  };
  write("proc/7/cgroup", cgroups);
  write(`sys/fs/cgroup/${folder}/memory.stat`, "inactive_anon 1024000\nactive_anon 1024000\n");
  if (file === "memory.reclaim") write(`sys/fs/cgroup/${folder}/memory.current`, value);
  write(`sys/fs/cgroup/${folder}/${file}`, "");
  expect([await swapOut(0), await swapOut(1_500)]).toEqual([
    [false, ""],
    [false, ""],
  ]);
  expect(await swapOut(3_000)).toEqual([true, value]);
});
