// Follows the updates for which a command waits, and knows whose monitor time it waits for. An update that is over can
// still crash while the command waits for another service. That starts no rollback, but the command must not report
// success. Pure.

import type { ProgressView } from "#contract/cluster/system.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { hasAttemptFailed } from "../../render/tasks.ts";

type Monitored = { readonly id: string; readonly isUnchanged?: boolean };

export class WatchedUpdates {
  readonly #monitored: readonly Monitored[];
  /** The services that did not serve their version at some point of the wait. */
  readonly #awaitedIds = new Set<string>();
  /** The services that have changed while the command waited. */
  readonly #changedIds = new Set<string>();
  /** For the tasks of finished updates: the last attempt in which they were seen healthy. */
  readonly #healthyAttempts = new Map<string, number>();
  /** By service: the cut connections of an earlier command's update. */
  readonly #earlierCuts = new Map<string, number>();
  readonly #crashByService = new Map<string, string>();

  /** `monitored` are the services whose monitor time the command waits for, if it has changed or resumed them. */
  constructor(monitored: readonly Monitored[]) {
    this.#monitored = monitored;
  }

  /** Whether the service is in a monitor time that the command waits for. A completed migration cannot fail any more. */
  isMonitored({ serviceId, state, ok, tasks }: ProgressView): boolean {
    const service = this.#monitored.find(({ id }) => id === serviceId);
    if (service === undefined || (service.isUnchanged === true && !this.#awaitedIds.has(serviceId))) return false;
    return ok && isMonitorState(state) && tasks.some((task) => task.state === "running");
  }

  /** Whether nothing has failed so far. The coordinator also reports the rollbacks of earlier updates as failures. */
  haveAllSucceeded(progress: readonly ProgressView[]): boolean {
    const isEarlier = (id: string): boolean =>
      !this.#awaitedIds.has(id) && this.#monitored.some((one) => one.id === id && one.isUnchanged);
    return progress.every(({ done, ok, serviceId }) => done && (ok || isEarlier(serviceId)));
  }

  /** Returns the progress. With `waitMonitor`, a monitor time that is not this command's counts as over. */
  record(views: readonly ProgressView[], waitMonitor: boolean): readonly ProgressView[] {
    const progress = views.map((view) =>
      waitMonitor && isMonitorState(view.state) && !this.isMonitored(view) ? { ...view, done: true } : view,
    );
    this.#recordCrashes(progress);
    for (const { serviceId, done } of progress) if (!done) this.#awaitedIds.add(serviceId);
    return progress;
  }

  #recordCrashes(progress: readonly ProgressView[]): void {
    for (const view of progress) {
      if (!this.#earlierCuts.has(view.serviceId)) this.#earlierCuts.set(view.serviceId, view.cutConnections ?? 0);
      if (!view.done || view.state === "watching") this.#changedIds.add(view.serviceId);
      // A task may lose its database for a moment.
      const isOtherDown = progress.some((other) => other !== view && !other.done && other.healthy === 0);
      const isOver = view.state === "converged" && view.done && view.ok && this.#changedIds.has(view.serviceId);
      for (const task of view.tasks.filter(({ desired }) => desired === "running")) {
        if (this.#hasCrashed(task)) {
          this.#healthyAttempts.delete(task.id);
          const reason = task.lastFailure?.reason ?? task.reason;
          if (!isOtherDown)
            this.#crashByService.set(view.serviceId, `${task.name} crashed after its update: ${reason}`);
        }
        // A first version may crash until its database has started.
        if (isOver && task.healthy === true && task.specVersion > 1) this.#healthyAttempts.set(task.id, task.attempt);
      }
    }
  }

  #hasCrashed(task: TaskView): boolean {
    const attempt = this.#healthyAttempts.get(task.id);
    return (
      attempt !== undefined && task.lastFailure !== undefined && (task.attempt > attempt || hasAttemptFailed(task))
    );
  }

  /** Marks the services that have crashed as failed. */
  withCrashes(progress: readonly ProgressView[]): readonly ProgressView[] {
    return progress.map((view) => {
      const message = view.ok ? this.#crashByService.get(view.serviceId) : undefined;
      return message === undefined ? view : { ...view, ok: false, message };
    });
  }

  /** Returns a line for each service whose old tasks were stopped with connections in use. */
  describeCuts(progress: readonly ProgressView[]): readonly string[] {
    return progress.flatMap(({ service, serviceId, cutConnections: count = 0 }) =>
      count === 0 || count === this.#earlierCuts.get(serviceId)
        ? []
        : `${service}: ${count} ${count === 1 ? "request or connection was" : "requests or connections were"} still in use when an old task had to stop, and may have been cut. x-davit.drain gives them more time`,
    );
  }
}

function isMonitorState(state: ProgressView["state"]): boolean {
  return state === "watching" || state === "switched";
}
