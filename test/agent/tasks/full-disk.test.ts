// Tests how the agent keeps working on a full disk, and what it repairs afterwards.

import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect, onTestFinished, test } from "vitest";
import { DiskReserve } from "#disk/reserve.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { startDiskRecovery } from "#workers/agent/host/disk-recovery.ts";

test("on a full disk, the agent's writes use as much reserved disk space as they need, and fail once that space is used up", async () => {
  const directory = mkdtempSync(`${tmpdir()}/davit-reserve-`);
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const reserve = new DiskReserve(directory);
  await reserve.fill();
  const partCount = readdirSync(directory).length;
  const writeThatNeeds = (parts: number) => async (): Promise<void> => {
    if (partCount - readdirSync(directory).length < parts) throw Object.assign(new Error("full"), { code: "ENOSPC" });
  };
  await reserve.use(writeThatNeeds(2));
  expect(readdirSync(directory)).toHaveLength(partCount - 2);
  await expect(reserve.use(writeThatNeeds(Infinity))).rejects.toThrow("full");
  await reserve.fill();
  expect(readdirSync(directory)).toHaveLength(partCount);
});

test.each([
  ["has failed and the disk has room", "ActiveState=failed\nResult=exit-code\n", 1e9, true],
  ["has failed and the disk is still full", "ActiveState=failed\nResult=exit-code\n", 0, false],
  ["was stopped by a user", "ActiveState=inactive\nResult=success\n", 1e9, false],
  ["was stopped by a user and had to be killed", "ActiveState=failed\nResult=timeout\n", 1e9, false],
])(
  "the agent starts Docker only if Docker failed by itself and the disk has room (case: Docker %s)",
  async (_, stdout, free, isStarted) => {
    const clock = new FakeClock();
    const verbs: string[] = [];
    const capacity = { free, total: 1e10 };
    const recovery = startDiskRecovery({
      clock,
      log: silentLog,
      run: async ([, verb = ""]) => {
        verbs.push(verb);
        return { exitCode: 0, stdout, stderr: "" };
      },
      reserve: { fill: async () => {} },
      readResources: () => ({ fileSystems: [{ path: "/", bytes: capacity, inodes: capacity }], memoryBytes: capacity }),
      isEngineDown: () => true,
    });
    await clock.advance(1_000);
    recovery.stop();
    expect(verbs.includes("start")).toBe(isStarted);
  },
);
