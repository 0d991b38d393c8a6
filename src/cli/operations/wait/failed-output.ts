// Keeps the output of tasks that fail while a command waits. It is printed only if their service does not recover. By
// then the coordinator may no longer list the task.

import type { ProgressView } from "#contract/cluster/system.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { sanitize } from "../../base/sanitize.ts";
import { hasAttemptFailed } from "../../render/tasks.ts";

export class FailedOutput {
  /** One task for each version of a service, because replicas usually fail with the same output. */
  readonly #taskByVersion = new Map<string, TaskView>();

  collect(progress: readonly ProgressView[]): void {
    // The output of another version would read as if the version that is being deployed had failed.
    for (const task of progress.flatMap(({ tasks }) => tasks))
      if (task.isOutdated !== true && hasAttemptFailed(task) && outputOf(task) !== "")
        this.#taskByVersion.set(versionOf(task), task);
  }

  /** Returns one text for each service version that has failed and not recovered. */
  render(progress: readonly ProgressView[]): readonly string[] {
    const hasRecovered = ({ serviceId }: TaskView): boolean =>
      progress.some((view) => view.serviceId === serviceId && view.ok && (view.done || view.updated >= view.desired));
    return [...this.#taskByVersion.values()]
      .filter((task) => !hasRecovered(task))
      .map((task) => [`last output of ${task.name}:`, ...outputOf(task).split("\n").map(sanitize)].join("\n  "));
  }

  /** Removes the collected output, so that the command's error does not repeat it. */
  removeFrom(progress: readonly ProgressView[]): readonly ProgressView[] {
    const withoutOutput = (task: TaskView): TaskView => {
      const { lastOutput: _lastOutput, lastFailure: _lastFailure, ...rest } = task;
      const kept = this.#taskByVersion.get(versionOf(task));
      return kept !== undefined && (task.isOutdated === true || outputOf(kept) === outputOf(task)) ? rest : task;
    };
    return progress.map((view) => ({
      ...view,
      tasks: view.tasks.map(withoutOutput),
      ...(view.failedUpdate?.task && {
        failedUpdate: { ...view.failedUpdate, task: withoutOutput(view.failedUpdate.task) },
      }),
    }));
  }
}

function outputOf({ lastOutput = "" }: TaskView): string {
  return lastOutput.trim();
}

function versionOf({ serviceId, specVersion }: TaskView): string {
  return `${serviceId}/${specVersion}`;
}
