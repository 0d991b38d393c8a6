// Decides when a CLI command stops waiting for a service. The command gives up once a task of the service has failed
// three times in a row for the same reason. Only the command ends; the task keeps restarting. A migration has its own
// limit. Pure.

import type { ProgressView } from "#contract/cluster/system.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { hasAttemptFailed } from "../../render/tasks.ts";

/** With the default restart delay, the third failure comes a few seconds after the first. */
const MAX_IDENTICAL_FAILURES = 3;

type FailureStreak = { readonly attempt: number; readonly reason: string; readonly count: number };

export class RepeatedFailures {
  readonly #versionByService: ReadonlyMap<string, number>;
  readonly #streakByTask = new Map<string, FailureStreak>();

  /** Only tasks of the given versions are counted. The old tasks may already have been failing before the update. */
  constructor(versionByService: ReadonlyMap<string, number>) {
    this.#versionByService = versionByService;
  }

  /** Counts new failures and returns the progress. A service that keeps failing is marked as failed in the result. */
  markFailingServices(progress: readonly ProgressView[]): readonly ProgressView[] {
    return progress.map((service) => {
      // A crash may just mean that the task calls another service that is not ready yet.
      const isOtherServiceStarting = progress.some((other) => other !== service && this.#isStarting(other));
      const counts = this.#newTasks(service).map((task) => ({
        task,
        count: this.#updateFailureCount(task, isOtherServiceStarting),
      }));
      if (service.done || service.state !== "converging") return service;
      const failing = counts.find(({ task, count }) => count >= MAX_IDENTICAL_FAILURES && hasAttemptFailed(task));
      if (failing === undefined || service.isRetrying === true) return service;
      const message = `${failing.task.name} failed ${failing.count} times in a row; davit keeps restarting it`;
      return { ...service, done: true, ok: false, message };
    });
  }

  #newTasks({ serviceId, tasks }: ProgressView): readonly TaskView[] {
    const version = this.#versionByService.get(serviceId);
    return tasks.filter(({ desired, specVersion }) => desired === "running" && specVersion === version);
  }

  #updateFailureCount(task: TaskView, isOtherServiceStarting: boolean): number {
    const previous = this.#streakByTask.get(task.id);
    const { attempt, reason } = task;
    if (!hasAttemptFailed(task) || previous?.attempt === attempt) return previous?.count ?? 0;
    const count = isOtherServiceStarting ? 0 : (previous?.reason === reason ? previous.count : 0) + 1;
    this.#streakByTask.set(task.id, { attempt, reason, count });
    return count;
  }

  /**
   * Whether a service has a task that is starting normally. Tasks that failed, or that wait for a node or a dependency,
   * do not count.
   */
  #isStarting({ done, tasks }: ProgressView): boolean {
    const isStartingTask = (task: TaskView): boolean =>
      task.desired === "running" &&
      task.healthy !== true &&
      task.state !== "complete" &&
      task.attempt <= 1 &&
      !hasAttemptFailed(task) &&
      (task.node !== undefined || task.reason === "");
    return !done && tasks.some(isStartingTask);
  }
}
