// Implements the agent's interface to the watchdog in memory. It kills nothing by itself.

import type { TaskId } from "#core/base/ids.ts";
import type { Watchdog } from "#workers/agent/fence/task-fence.ts";

export class FakeWatchdog implements Watchdog {
  readonly taskIds = new Set<TaskId>();
  readonly killedTaskIds = new Set<TaskId>();
  readonly isTesting = false;
  #problem: string | undefined;
  #onChange: (() => void) | undefined;

  start(onChange: () => void): void {
    this.#onChange = onChange;
  }

  stop(): void {
    this.#onChange = undefined;
  }

  problem(): string | undefined {
    return this.#problem;
  }

  setProblem(problem: string | undefined): void {
    this.#problem = problem;
    this.#onChange?.();
  }

  async createCgroup(taskId: TaskId): Promise<void> {
    this.taskIds.add(taskId);
    this.killedTaskIds.delete(taskId);
  }

  async cgroupParent(taskId: TaskId): Promise<string> {
    return `cgroup-${taskId}`;
  }

  async removeCgroup(taskId: TaskId): Promise<void> {
    this.taskIds.delete(taskId);
    this.killedTaskIds.delete(taskId);
  }

  hasKilled(taskId: TaskId): boolean {
    return this.killedTaskIds.has(taskId);
  }
}
