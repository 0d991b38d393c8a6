// Simulates the watchdog of a host (workers/agent/fence/watchdog.sh). Four times a second it reads the boot clock and
// the agent's deadlines, freezes each cgroup whose deadline has passed, and kills its containers. It needs neither agent
// nor engine.

import { asId, type TaskId } from "#core/base/ids.ts";
import { FakeWatchdog } from "#test/fakes/fake-watchdog.ts";
import { parseDeadlines } from "#workers/agent/fence/deadlines.ts";
import { WATCHDOG_FILES } from "#workers/agent/fence/units.ts";
import type { HostClock } from "../kernel/host-clock.ts";
import type { Lifetime } from "../kernel/scheduler.ts";
import type { AgentFiles } from "./agent-files.ts";
import type { SimContainer, MachineEngine } from "./machine-engine.ts";

const CHECK_INTERVAL_MS = 250;
/** How long systemd takes to start a killed watchdog again on a busy host. */
const RESTART_MS = 1_000;

export class SimWatchdog extends FakeWatchdog {
  readonly #files: AgentFiles;
  readonly #engine: MachineEngine;
  readonly #clock: HostClock;
  readonly #onKill: (container: SimContainer, leaseEndedBootMs: number) => void;
  readonly #frozen = new Set<TaskId>();
  #machine: Lifetime | undefined;
  #isScheduled = false;
  #downUntilMs = 0;

  constructor(
    files: AgentFiles,
    engine: MachineEngine,
    clock: HostClock,
    onKill: (container: SimContainer, leaseEndedBootMs: number) => void,
  ) {
    super();
    this.#files = files;
    this.#engine = engine;
    this.#clock = clock;
    this.#onKill = onKill;
    engine.isFrozen = (container) => this.#blocksStart(container);
  }

  /** Cgroups do not survive a reboot. */
  boot(machine: Lifetime): void {
    this.#machine = machine;
    this.#isScheduled = false;
    for (const set of [this.taskIds, this.killedTaskIds, this.#frozen]) set.clear();
    this.stop();
    this.setProblem(undefined);
  }

  /** Simulates SIGKILL. Frozen cgroups stay frozen. */
  kill(): void {
    const { scheduler } = this.#engine;
    if (scheduler.nowMs < this.#downUntilMs + RESTART_MS) return;
    this.#downUntilMs = scheduler.nowMs + RESTART_MS;
    this.setProblem("it does not run");
    scheduler.after(RESTART_MS, this.#machine, () => this.setProblem(undefined));
  }

  override async createCgroup(taskId: TaskId): Promise<void> {
    await super.createCgroup(taskId);
    this.#scheduleCheck();
  }

  override async removeCgroup(taskId: TaskId): Promise<void> {
    this.#frozen.delete(taskId);
    await super.removeCgroup(taskId);
  }

  /** Checks are simulated only while there is a cgroup, because they would take most of a simulation's time. */
  #scheduleCheck(): void {
    if (this.#isScheduled || this.taskIds.size === 0) return;
    this.#isScheduled = true;
    this.#engine.scheduler.after(CHECK_INTERVAL_MS, this.#machine, () => {
      this.#isScheduled = false;
      if (this.#engine.scheduler.nowMs >= this.#downUntilMs) this.#check();
      this.#scheduleCheck();
    });
  }

  #check(): void {
    for (const taskId of this.taskIds)
      if (this.#isOverdue(taskId)) this.#frozen.add(taskId);
      else this.#frozen.delete(taskId);
    if (this.#frozen.size === 0) return;
    for (const container of this.#engine.running) {
      const taskId = watchedTaskOf(container);
      if (taskId === undefined || !this.#frozen.has(taskId)) continue;
      this.killedTaskIds.add(taskId);
      const graceMs = container.request?.task.container.stopGraceMs ?? 0;
      this.#onKill(container, (this.#deadlineOf(taskId) ?? this.#clock.bootMs()) - graceMs);
      this.#engine.exit(container, 137);
    }
  }

  /** A start into a frozen cgroup hangs until the next check, which thaws the cgroup or kills the new process. */
  #blocksStart(container: SimContainer): boolean {
    const taskId = watchedTaskOf(container);
    if (taskId === undefined) return false;
    // The engine creates a missing parent.
    this.taskIds.add(taskId);
    this.#scheduleCheck();
    if (!this.#frozen.has(taskId) || !this.#isOverdue(taskId)) return false;
    this.killedTaskIds.add(taskId);
    return true;
  }

  #isOverdue(taskId: TaskId): boolean {
    return (this.#deadlineOf(taskId) ?? 0) <= this.#clock.bootMs();
  }

  #deadlineOf(taskId: TaskId): number | undefined {
    return parseDeadlines(this.#files.volatile(WATCHDOG_FILES.deadlines) ?? "").get(taskId);
  }
}

/** The watchdog sees only containers that the agent has given a parent cgroup. */
function watchedTaskOf({ request }: SimContainer): TaskId | undefined {
  return request?.task.container.runtime.cgroupParent === undefined ? undefined : asId(request.task.taskId);
}
