// Tests the wait for a frozen cgroup, on a folder with the files of cgroup v2.

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeEach, expect, test } from "vitest";
import { freezeAndWait, thaw } from "#workers/agent/host/cgroup-freezer.ts";

const folder = mkdtempSync(join(tmpdir(), "davit-cgroup-"));
const path = join(folder, "cgroup.freeze");
const setEvents = (frozen: number) => writeFileSync(join(folder, "cgroup.events"), `populated 1\nfrozen ${frozen}\n`);
beforeEach(() => setEvents(0));
afterAll(() => rmSync(folder, { recursive: true }));

test("a cgroup counts as frozen only when the kernel has stopped its last process", async () => {
  const requests: string[] = [];
  const sleep = async () => setEvents(Number(requests.push(readFileSync(path, "utf8")) === 120));
  await freezeAndWait({ sleep }, path, new AbortController().signal);
  expect(requests.join("")).toBe("1".repeat(120));
});

test("the wait for a process that never stops ends with the pause", async () => {
  const ending = new AbortController();
  await freezeAndWait({ sleep: async () => ending.abort() }, path, ending.signal);
  expect(thaw(path)).toBe("was_frozen");
});

test("thawing tells if the cgroup was thawed or removed meanwhile, or cannot be written", () => {
  writeFileSync(path, "1\n");
  expect(thaw(path)).toBe("was_frozen");
  expect(thaw(path)).toBe("was_not_frozen");
  expect(thaw(join(folder, "removed/cgroup.freeze"))).toBe("was_not_frozen");
  expect(thaw(folder)).toBe("failed");
});
