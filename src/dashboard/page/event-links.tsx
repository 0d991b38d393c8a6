// Links an event to the logs that explain it.

import type { VNode } from "preact";
import type { EventView } from "../../contract/system.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { href } from "./components.tsx";
import { TaskLinks } from "./task-links.tsx";

/** `task` is the event's subject, if that is a current task. */
export function EventLinks({ event, task }: { readonly event: EventView; readonly task: TaskView | undefined }): VNode {
  const { type, subject, data: { service, attempt } = {} } = event;
  if (type === "service.removed")
    return (
      <a class="button" href={href("logs", subject.name)} aria-label={`Logs of ${subject.name}`}>
        Logs
      </a>
    );
  if (type !== "task.failed" || typeof service !== "string" || typeof attempt !== "number" || attempt < 1)
    return <TaskLinks task={task} />;
  return (
    <a
      class="button"
      href={href("logs", service, `${subject.id}.${attempt}`)}
      aria-label={`Last lines of ${subject.name}, attempt ${attempt}`}
    >
      Last lines
    </a>
  );
}
