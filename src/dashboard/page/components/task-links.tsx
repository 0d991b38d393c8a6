// Renders the links to a task and its logs.

import type { VNode } from "preact";
import type { TaskView } from "#contract/services/tasks.ts";
import { canOpenShell } from "../data/live.ts";
import { href } from "./components.tsx";

/**
 * Links to a task's logs and shell. Renders nothing if the task has no container, or its node is unreachable
 * (`unseenSince` is set).
 */
export function TaskLinks({ task }: { readonly task: TaskView | undefined }): VNode | null {
  if (task === undefined || task.state === "pending" || task.state === "rejected" || task.unseenSince !== undefined)
    return null;
  return (
    <span class="row tight">
      <a class="button" href={href("tasks", task.id, "logs")} aria-label={`Logs of ${task.name}`}>
        Logs
      </a>
      {canOpenShell(task) && (
        <a class="button" href={href("tasks", task.id, "shell")} aria-label={`Shell in ${task.name}`}>
          Shell
        </a>
      )}
    </span>
  );
}
