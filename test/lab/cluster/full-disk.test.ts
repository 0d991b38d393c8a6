// Runs the built coordinator on a small file system that is really full. It needs root, but no hosts.

import { mkdtempSync, readdirSync, rmSync, statfsSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { TokenView } from "#contract/access/access.ts";
import { CoordinatorProcess, waitUntil } from "../harness/cluster.ts";
import { runOrThrow, runCommand } from "../harness/run-command.ts";

const RESERVE_PARTS = 64;

function stackOf(name: string, others: object): string {
  return JSON.stringify({ name, services: { web: { image: "web:v1", deploy: { replicas: 20 } }, ...others } });
}

test("on a full disk the owner revokes a token and removes a service and a stack, also after the coordinator was killed", async () => {
  const disk = mkdtempSync(join(tmpdir(), "davit-full-"));
  await runOrThrow(["mount", "-t", "tmpfs", "-o", "size=256m", "davit-full", disk]);
  const coordinator = new CoordinatorProcess(join(disk, "data"));
  onTestFinished(async () => {
    await coordinator.kill();
    await runOrThrow(["umount", "-l", disk]);
    rmSync(disk, { recursive: true });
  });
  const fillDisk = async (): Promise<void> => {
    await runCommand(["dd", "if=/dev/zero", `of=${disk}/filler`, "bs=1M", "oflag=append", "conv=notrunc"]);
    expect(statfsSync(disk).bavail).toBe(0);
  };
  // SQLite reuses the space of its log, so small changes fit for a while.
  let maxBytes = 1_000_000;
  const useUpLog = () =>
    waitUntil("the smallest change is refused", 60_000, async () => {
      for (let change = 0; change < 100; change++) {
        const request = {
          method: "PATCH",
          headers: { "content-type": "application/json" },
          unix: coordinator.socketPath,
        };
        const body = JSON.stringify({ maxBytes: ++maxBytes });
        if ((await fetch("http://davit/v1/log-retention", { ...request, body })).status === 507) return true;
      }
      return false;
    });
  const deploy = (name: string, others = {}) =>
    coordinator.cli(["deploy", "-f", "-", "--detach", "--yes"], { stdin: stackOf(name, others) });
  const reserveParts = (): number =>
    readdirSync(coordinator.dataDir, { recursive: true }).filter((path) => String(path).startsWith("reserve/")).length;
  const untilReserved = () => waitUntil("the reserve is complete", 60_000, () => reserveParts() === RESERVE_PARTS);
  await coordinator.start();
  for (const name of ["first", "second"]) await coordinator.must(["token", "create", name]);
  expect((await deploy("shop", { cache: { image: "cache:v1" } })).exitCode).toBe(0);
  await untilReserved();

  await fillDisk();
  await useUpLog();
  expect((await deploy("blog")).stderr).toContain("the disk is full");
  await coordinator.must(["token", "revoke", "first"]);
  await fillDisk();
  await useUpLog();
  expect(await deploy("shop")).toMatchObject({ exitCode: 0, stderr: expect.stringContaining("has not kept") });
  expect(await coordinator.text("/v1/services")).not.toContain("shop_cache");
  await fillDisk();
  await useUpLog();
  await coordinator.must(["stack", "rm", "shop"]);
  await waitUntil(
    "the stack's tasks are gone",
    60_000,
    async () => (await coordinator.text("/v1/tasks?all=1")) === "[]",
  );

  await fillDisk();
  await useUpLog();
  await coordinator.kill();
  await coordinator.start();
  await fillDisk();
  await useUpLog();
  await coordinator.must(["token", "revoke", "second"]);
  const tokens = await coordinator.get<readonly TokenView[]>("/v1/tokens");
  expect(tokens.map(({ revokedAt }) => revokedAt !== undefined)).toEqual([true, true]);
  expect(await coordinator.get("/v1/stacks")).toEqual([]);
  expect(reserveParts()).toBeLessThan(RESERVE_PARTS);

  rmSync(join(disk, "filler"));
  expect((await deploy("blog")).exitCode).toBe(0);
  await untilReserved();
});
