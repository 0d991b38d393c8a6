// Tests the watchdog's script with real processes, on ordinary folders that have the files of cgroups. The lab tests
// show what the kernel does with a frozen cgroup.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { cgroupParentFor, sliceName } from "#workers/agent/fence/cgroups.ts";
import { WATCHDOG_FILES } from "#workers/agent/fence/units.ts";

const SCRIPT = join(import.meta.dirname, "..", "..", "..", "workers", "agent", "fence", "watchdog.sh");
const FUTURE_MS = 10 ** 14;
const WAIT = { timeout: 30_000 } as const;

let folder: string;
const children: ChildProcess[] = [];

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "davit-fence-"));
});
afterEach(async () => {
  const alive = children.splice(0).filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null);
  await Promise.all(alive.map((child) => (child.kill("SIGKILL"), once(child, "exit"))));
  rmSync(folder, { recursive: true });
});

function start(program: string, ...args: readonly string[]): ChildProcess {
  const child = spawn(program, args, { stdio: "ignore" });
  children.push(child);
  return child;
}

function runScript(mode: "watch" | "sleep" | "wake"): ChildProcess {
  return start("bash", SCRIPT, folder, join(folder, "system.slice"), mode);
}

/** Starts a process in a container below the task's cgroup. `freezer` is the file of cgroup v2 or v1. */
function startTask(
  taskId: string,
  freezer: "cgroup.freeze" | "freezer.state",
): { child: ChildProcess; state: () => string } {
  const cgroup = join(folder, "system.slice", sliceName(taskId));
  const child = start("sleep", "600");
  mkdirSync(join(cgroup, "container"), { recursive: true });
  writeFileSync(join(cgroup, freezer), "");
  writeFileSync(join(cgroup, "container", "cgroup.procs"), `${child.pid}\n`);
  // As the kernel does. Otherwise the script would signal the ID again, which may belong to another process by then.
  child.once("exit", () => rmSync(join(cgroup, "container", "cgroup.procs"), { force: true }));
  return { child, state: () => readFileSync(join(cgroup, freezer), "utf8").trim() };
}

function writeDeadlines(text: string): void {
  writeFileSync(join(folder, WATCHDOG_FILES.deadlines), text);
}

test("the watchdog freezes and kills the tasks whose deadline is past, missing or unreadable, and thaws a cgroup once it has a new deadline", async () => {
  writeDeadlines(`past 1\nunreadable 1e20\nfuture ${FUTURE_MS}\n`);
  const future = startTask("future", "cgroup.freeze");
  const overdue = ["past", "missing", "unreadable"].map((id) => startTask(id, "cgroup.freeze"));
  runScript("watch");
  await vi.waitFor(() => {
    expect(overdue.map(({ child, state }) => `${child.signalCode} ${state()}`).join()).toBe(
      "SIGKILL 1,SIGKILL 1,SIGKILL 1",
    );
    expect(Number(readFileSync(join(folder, WATCHDOG_FILES.lastCheck), "utf8"))).toBeGreaterThan(0);
    expect(future.state()).toBe("0");
  }, WAIT);
  expect(future.child.signalCode).toBeNull();
  const isMarked = (id: string): boolean => existsSync(join(folder, WATCHDOG_FILES.killedPrefix + id));
  expect(["past", "future"].map(isMarked)).toEqual([true, false]);
  writeDeadlines(`past ${FUTURE_MS}\n`);
  await vi.waitFor(() => expect(overdue[0]?.state()).toBe("0"), WAIT);
});

test("before the host sleeps, the watchdog kills tasks even if their deadline has not passed, and with cgroup v1 moves their processes out of the frozen cgroup", async () => {
  writeDeadlines(`db ${FUTURE_MS}\n`);
  const { child, state } = startTask("db", "freezer.state");
  await Promise.all([once(runScript("sleep"), "exit"), once(child, "exit")]);
  expect([child.signalCode, state()]).toEqual(["SIGKILL", "FROZEN"]);
  expect(readFileSync(join(folder, "cgroup.procs"), "utf8")).toBe(`${child.pid}\n`);
  expect(existsSync(join(folder, WATCHDOG_FILES.sleeping))).toBe(true);
  await once(runScript("wake"), "exit");
  expect(existsSync(join(folder, WATCHDOG_FILES.sleeping))).toBe(false);
});

test("a task gets the same parent cgroup with both of Docker's cgroup drivers, and a Docker engine without cgroups is refused", () => {
  expect(cgroupParentFor("a1", "systemd")).toBe("system-davit_a1.slice");
  expect(cgroupParentFor("a1", "cgroupfs")).toBe("/system.slice/system-davit_a1.slice");
  expect(() => cgroupParentFor("a1", "none")).toThrow("needs Docker's cgroup driver systemd or cgroupfs");
});
