// Tests the freezer on a folder with the files of /proc and /sys.

import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { silentLog } from "#test/fakes/silent-log.ts";
import { HostFreezer } from "#workers/agent/sleep/host-freezer.ts";

const CONTAINER = { id: "abc", pid: 7, address: "10.210.1.10" };
const root = mkdtempSync(join(tmpdir(), "davit-freezer-"));
afterAll(() => rmSync(root, { recursive: true }));

function write(path: string, text: string): void {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), text);
}

function newFreezer(): HostFreezer {
  return new HostFreezer({ root, runtimeDir: root, log: silentLog, watchConnections: async () => () => undefined });
}

test.each([
  ["v1", "4:freezer:/docker/abc\n0::/docker/abc\n", "freezer/docker/abc/freezer.state", "FROZEN", "THAWED"],
  ["v2", "0::/system.slice/docker-abc.scope/init\n", "system.slice/docker-abc.scope/cgroup.freeze", "1", "0"],
])("with cgroup %s, a new agent thaws what a killed one has frozen", (_version, cgroups, file, frozen, thawed) => {
  const state = (): string => readFileSync(join(root, "sys/fs/cgroup", file), "utf8");
  write("proc/7/cgroup", cgroups);
  write(`sys/fs/cgroup/${file}`, thawed);
  newFreezer().freeze(CONTAINER);
  expect(state()).toBe(frozen);
  newFreezer().thawLeftovers();
  expect([state(), readdirSync(join(root, "frozen"))]).toEqual([thawed, []]);
});

test("a process that has got the number of a container's ended process is not frozen", () => {
  write("proc/7/cgroup", "0::/system.slice/sshd.service\n");
  expect(() => newFreezer().freeze(CONTAINER)).toThrow("no cgroup");
});

test.each([
  ["an open connection to its port", "1F90", "01", true],
  ["a closed connection to its port", "1F90", "06", false],
  ["its own connection to a database", "C001", "01", false],
])("whether a container with %s has a client follows from its sockets", (_what, port, state, hasClient) => {
  write("proc/7/net/tcp", `   0: 00000000:1F90 00000000:0000 0A 0\n   1: 0A01D20A:${port} 0101D20A:1538 ${state} 0\n`);
  expect(newFreezer().hasClients(CONTAINER)).toBe(hasClient);
});
