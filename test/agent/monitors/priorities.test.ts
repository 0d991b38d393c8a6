// Tests the systemd drop-ins that give davit priority over containers, and the low priority of volume operations.

import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect, onTestFinished, test } from "vitest";
import { PRIORITY_DROP_IN_NAME } from "#ssh/base/paths.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { lowerPriority } from "#workers/agent/host/low-priority.ts";
import { applyPriorities } from "#workers/agent/monitors/priorities.ts";
import type { RunHostCommand } from "#workers/agent/os/run-command.ts";

test("the agent, the coordinator and their SSH connection get a higher priority on the host, and systemd is reloaded only if its settings changed", async () => {
  const directory = mkdtempSync(`${tmpdir()}/davit-units-`);
  onTestFinished(() => rmSync(directory, { recursive: true }));
  let reloads = 0;
  const run: RunHostCommand = (argv) => {
    if (argv.includes("daemon-reload")) reloads += 1;
    return Promise.resolve({ exitCode: 0, stdout: argv[0] === "id" ? "997\n" : "", stderr: "" });
  };
  await applyPriorities(run, directory);
  await applyPriorities(run, directory);
  expect(reloads).toBe(1);
  const dropIn = (unit: string): string => readFileSync(`${directory}/${unit}.d/${PRIORITY_DROP_IN_NAME}`, "utf8");
  for (const unit of ["davit-agent.service", "davit.service", "ssh.service", "sshd.service", "user-997.slice"])
    expect(dropIn(unit)).toMatch(/CPUWeight=10000\nIOWeight=500\nMemoryLow=\d+M/);
  for (const unit of ["docker.service", "containerd.service"]) expect(dropIn(unit)).toMatch(/CPUWeight=1000\n$/);
  expect(dropIn("davit-wireguard.service")).toContain("CPUWeight=10000\n");
  for (const parent of ["system.slice", "user.slice"]) expect(dropIn(parent)).toContain("MemoryLow=");
  expect(dropIn("davit.service")).toContain("StartLimitIntervalSec=0");
});

test("after one second, a program working on a volume is moved to a low-priority systemd scope, which ends when the agent does", async () => {
  const child = spawn("cat", { detached: true });
  onTestFinished(() => void child.kill());
  const clock = new FakeClock();
  const { promise: scopeCommand, resolve } = Promise.withResolvers<string>();
  const run: RunHostCommand = (argv) => {
    if (argv[0] === "busctl") resolve(argv.join(" "));
    return Promise.resolve({ exitCode: 0, stdout: "", stderr: "" });
  };
  lowerPriority({ clock, log: silentLog, run }, child.pid ?? expect.fail("cat has started"));
  await clock.advance(1_000);
  expect(await scopeCommand).toContain(
    `PIDs au 1 ${child.pid} CPUWeight t 20 IOWeight t 20 BindsTo as 1 davit-agent.service`,
  );
});
