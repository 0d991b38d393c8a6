// Manages the watchdog, a script that kills a task's processes when the task's deadline has passed. Installs the
// watchdog on the host as a systemd unit and tests it on a dummy process. Restarts the watchdog if it stops checking
// the deadlines. The agent does this at each start, so a node always has the watchdog of its agent's version.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { mkdir, rm, symlink, writeFile } from "node:fs/promises";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { asId, isId, type TaskId } from "#core/base/ids.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { ContainerEngine } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import { writeIfChanged } from "../os/files.ts";
import { HOST_ENVIRONMENT, type RunHostCommand, runOrThrow } from "../os/run-command.ts";
import { cgroupParentFor, sliceName, TaskCgroups } from "./cgroups.ts";
import type { Watchdog } from "./task-fence.ts";
import { WATCHDOG_FILES, watchdogUnits, SLEEP_UNIT, WATCHDOG_UNIT } from "./units.ts";
import watchdogScript from "./watchdog.sh" with { type: "text" };

const UNIT_DIRECTORY = "/run/systemd/system";
const CHECK_INTERVAL_MS = 2_000;
/** The wait after a failed attempt to start or test the watchdog. */
const RETRY_MS = 30_000;
/** The watchdog counts as stopped after this time without a check. Equals the margin in `safeReplacementDelayMs`. */
const MAX_CHECK_AGE_MS = 2_000;
/** How long the watchdog may take to start, and to kill the dummy process. */
const TEST_TIMEOUT_MS = 10_000;
/** Replaces a task's ID in the cgroup name of the dummy process. That cgroup never has a deadline. */
const TEST_ID = "test";
const TESTING_MESSAGE = "it is being tested";
const SYSTEMCTL_OPTIONS = { timeoutMs: 60_000 } as const;

export type HostWatchdogContext = {
  readonly run: RunHostCommand;
  readonly engine: Pick<ContainerEngine, "info">;
  readonly clock: Clock;
  readonly log: Log;
  readonly runtimeDir: string;
};

export class HostWatchdog implements Watchdog {
  readonly #context: HostWatchdogContext;
  readonly #cgroups = new TaskCgroups("/sys/fs/cgroup");
  readonly taskIds = new Set(this.#cgroups.list().flatMap((id) => (isId(id) ? [asId<"task">(id)] : [])));
  /** Why the last attempt to start and test the watchdog has failed. Undefined if it has succeeded. */
  #setupProblem: string | undefined = TESTING_MESSAGE;
  #lastProblem = this.#setupProblem;
  #onChange: (() => void) | undefined;
  #timer: Timer | undefined;

  constructor(context: HostWatchdogContext) {
    this.#context = context;
  }

  start(onChange: () => void): void {
    this.#onChange = onChange;
    void this.#supervise();
  }

  stop(): void {
    this.#onChange = undefined;
    this.#timer?.cancel();
  }

  get isTesting(): boolean {
    return this.#setupProblem === TESTING_MESSAGE;
  }

  problem(): string | undefined {
    const problem = this.#findProblem();
    // Notify on every change, so that a caller that saw a brief problem also learns that it has ended.
    if (problem !== this.#lastProblem) queueMicrotask(() => this.#onChange?.());
    this.#lastProblem = problem;
    return problem;
  }

  async createCgroup(taskId: TaskId): Promise<void> {
    await this.#cgroups.create(taskId);
    this.taskIds.add(taskId);
    await rm(this.#killMarkerPath(taskId), { force: true });
  }

  async cgroupParent(taskId: TaskId): Promise<string> {
    return cgroupParentFor(taskId, (await this.#context.engine.info()).cgroupDriver);
  }

  async removeCgroup(taskId: TaskId): Promise<void> {
    // This fails if systemd does not know the slice, as with Docker's driver cgroupfs.
    await this.#context.run(["systemctl", "stop", sliceName(taskId)]);
    await rm(this.#killMarkerPath(taskId), { force: true });
    await this.#cgroups.remove(taskId);
    this.taskIds.delete(taskId);
  }

  hasKilled(taskId: TaskId): boolean {
    return existsSync(this.#killMarkerPath(taskId));
  }

  #killMarkerPath(taskId: string): string {
    return `${this.#context.runtimeDir}/${WATCHDOG_FILES.killedPrefix}${taskId}`;
  }

  #findProblem(): string | undefined {
    if (this.#setupProblem !== undefined) return this.#setupProblem;
    if (existsSync(`${this.#context.runtimeDir}/${WATCHDOG_FILES.sleeping}`)) return "the host is going to sleep";
    return this.#hasCheckedSince(this.#context.clock.bootMs() - MAX_CHECK_AGE_MS) ? undefined : "it does not run";
  }

  /** Also returns false if the watchdog's clock differs from the agent's, as in some system containers. */
  #hasCheckedSince(sinceBootMs: number): boolean {
    const { runtimeDir, clock } = this.#context;
    try {
      const checkedMs = Number(readFileSync(`${runtimeDir}/${WATCHDOG_FILES.lastCheck}`, "utf8"));
      return checkedMs >= sinceBootMs && checkedMs <= clock.bootMs() + MAX_CHECK_AGE_MS;
    } catch {
      return false;
    }
  }

  async #supervise(): Promise<void> {
    const { clock, log } = this.#context;
    if (this.problem() !== undefined) {
      try {
        await this.#ensureRunning();
        if (this.#setupProblem !== undefined) await this.#testOnDummy();
        this.#setupProblem = undefined;
      } catch (error) {
        if (reasonOf(error) !== this.#setupProblem) log.warn("the watchdog does not work", { reason: reasonOf(error) });
        this.#setupProblem = reasonOf(error);
      }
      this.problem();
    }
    if (this.#onChange === undefined) return;
    const delayMs = this.#setupProblem === undefined ? CHECK_INTERVAL_MS : RETRY_MS;
    this.#timer = clock.after(delayMs, () => void this.#supervise());
  }

  /**
   * Restarts the watchdog, unless its files are up to date and it soon checks again. Such a watchdog may only have been
   * paused together with the host.
   */
  async #ensureRunning(): Promise<void> {
    if (!(await this.#installFiles()) && (await this.#waitForCheck(MAX_CHECK_AGE_MS / 2))) return;
    await runOrThrow(this.#context.run, "cannot start it", ["systemctl", "restart", WATCHDOG_UNIT], SYSTEMCTL_OPTIONS);
    if (await this.#waitForCheck(TEST_TIMEOUT_MS)) return;
    throw new DavitError("unavailable", `it does not run: see \`journalctl -u ${WATCHDOG_UNIT}\` on the host`);
  }

  /** Returns whether a file has changed. */
  async #installFiles(): Promise<boolean> {
    const { run, runtimeDir } = this.#context;
    const hasScriptChanged = await writeIfChanged(`${runtimeDir}/${WATCHDOG_FILES.script}`, watchdogScript);
    const unitChanges: boolean[] = [];
    for (const [name, text] of Object.entries(watchdogUnits(runtimeDir, this.#cgroups.slicePath)))
      unitChanges.push(await writeIfChanged(`${UNIT_DIRECTORY}/${name}`, text, 0o644));
    const link = `${UNIT_DIRECTORY}/sleep.target.requires/${SLEEP_UNIT}`;
    if (!existsSync(link)) {
      await mkdir(`${UNIT_DIRECTORY}/sleep.target.requires`, { recursive: true });
      await symlink(`../${SLEEP_UNIT}`, link);
    }
    const sleepTargetRequires = await run(
      ["systemctl", "show", "--property=Requires", "sleep.target"],
      SYSTEMCTL_OPTIONS,
    );
    if (!unitChanges.includes(true) && sleepTargetRequires.stdout.includes(SLEEP_UNIT)) return hasScriptChanged;
    await runOrThrow(run, "cannot install it", ["systemctl", "daemon-reload"], SYSTEMCTL_OPTIONS);
    return hasScriptChanged || unitChanges.includes(true);
  }

  async #waitForCheck(timeoutMs: number): Promise<boolean> {
    const { clock } = this.#context;
    const sinceMs = clock.bootMs();
    while (!this.#hasCheckedSince(sinceMs)) {
      if (clock.bootMs() > sinceMs + timeoutMs) return false;
      await clock.sleep(50);
    }
    return true;
  }

  /**
   * Puts a dummy process into a cgroup that has no deadline. Rejects unless the watchdog kills the process and leaves
   * the cgroup frozen.
   */
  async #testOnDummy(): Promise<void> {
    await this.#cgroups.create(TEST_ID);
    const dummy = spawn("sleep", ["60"], { env: HOST_ENVIRONMENT, stdio: "ignore" });
    await once(dummy, "spawn");
    const timeout = Promise.withResolvers<undefined>();
    const timer = this.#context.clock.after(TEST_TIMEOUT_MS, () => timeout.resolve(undefined));
    try {
      const exited = once(dummy, "exit");
      await writeFile(`${this.#cgroups.pathOf(TEST_ID)}/cgroup.procs`, String(dummy.pid), { flag: "r+" });
      await Promise.race([exited, timeout.promise]);
      if (dummy.signalCode !== "SIGKILL" || !(await this.#cgroups.isFrozen(TEST_ID)))
        throw new DavitError("unavailable", "it did not freeze and kill a test process");
    } finally {
      timer.cancel();
      dummy.kill("SIGKILL");
    }
    await this.#cgroups.remove(TEST_ID);
    await rm(this.#killMarkerPath(TEST_ID), { force: true });
  }
}
