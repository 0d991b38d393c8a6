// Renders the task table that other pages share, the list of all tasks, and the page of one task with its logs or a
// shell.

import type { VNode } from "preact";
import type { TaskView } from "#contract/services/tasks.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { sortedByName } from "../../model/cluster.ts";
import { displayName } from "../../model/stacks.ts";
import { taskStatus } from "../../model/status.ts";
import {
  Badge,
  describeImage,
  DefinitionList,
  Heading,
  href,
  ImageName,
  Link,
  type PageProps,
  percent,
  Tabs,
  LoadingOrFailure,
  RelativeTime,
} from "../components/components.tsx";
import { Logs, Shell } from "../components/lazy-components.ts";
import { Table } from "../components/table.tsx";
import { TaskLinks } from "../components/task-links.tsx";
import { clusterStore, canOpenShell, usageStore, useQuery } from "../data/live.ts";

export function TaskTable({
  tasks,
  itemsName = "tasks",
}: {
  readonly tasks: Iterable<TaskView>;
  readonly itemsName?: string;
}): VNode {
  const usageByTask = new Map(usageStore.value?.tasks.map((usage) => [usage.id, usage]));
  const formatMetric = (value: number | undefined, render: (value: number) => string): string | undefined =>
    value === undefined ? undefined : render(value);
  return (
    <Table
      pluralNoun={itemsName}
      rows={sortedByName(tasks)}
      keyOf={({ id }) => id}
      filterTextOf={(task) => [task.name, task.node, task.image, task.reason, taskStatus(task)[1]].join(" ")}
      columns={{
        Task: (task) => <a href={href("services", task.service)}>{displayName(task)}</a>,
        State: (task) => (
          <>
            <Badge status={taskStatus(task)} /> <span class="dim">{describeReason(task)}</span>
          </>
        ),
        Node: ({ node }) => <Link page="nodes" name={node} />,
        Image: ({ image }) => <ImageName image={image} />,
        Version: describeVersion,
        Changed: ({ stateAt }) => <RelativeTime at={stateAt} />,
        CPU: ({ id }) => formatMetric(usageByTask.get(id)?.cpuCores, percent),
        Memory: ({ id }) => formatMetric(usageByTask.get(id)?.memoryBytes, formatBytes),
        Actions: (task) => <TaskLinks task={task} />,
      }}
    />
  );
}

/**
 * Formats the task's version. During an update, the text also says whether the task is old or new, because two tasks
 * can then have the same name.
 */
function describeVersion({ serviceId, specVersion }: TaskView): string {
  const rollout = clusterStore.value?.rollouts.get(serviceId);
  if (rollout?.isUnderWay !== true || rollout.fromVersion === rollout.toVersion) return String(specVersion);
  return `${specVersion} (${specVersion === rollout.toVersion ? "new" : "old"} task)`;
}

function describeReason({ reason, attempt, desired, desiredReason }: TaskView): string {
  return [
    attempt > 1 && `attempt ${attempt}`,
    reason || (desired !== "running" && `cause: ${desiredReason.replace(/^updated to/, "replaced by")}`),
  ]
    .filter(Boolean)
    .join(": ");
}

export function Tasks(props: PageProps): VNode {
  if (props.name !== "") return <TaskPage {...props} />;
  return (
    <>
      <Heading title="Tasks" />
      <TaskTable tasks={props.cluster.tasks.values()} />
    </>
  );
}

function TaskPage({ cluster, name: id, tab }: PageProps): VNode {
  // a task that has ended is not in the live cluster state, so fetch it
  const { value, failure } = useQuery("GET /v1/tasks/{ref}", { ref: id }, cluster.tasks.has(id));
  const task = cluster.tasks.get(id) ?? value;
  if (task === undefined)
    return (
      <>
        <Heading title="Task" />
        <LoadingOrFailure failure={failure} description="the task" />
      </>
    );
  return (
    <>
      <Heading title={displayName(task)} status={taskStatus(task)} />
      <DefinitionList
        properties={{
          Service: <Link page="services" name={task.service} />,
          Node: <Link page="nodes" name={task.node} />,
          Image: describeImage(task.image),
          Address: task.address,
          Reason: describeReason(task),
          "Health check": task.probeAnswer,
        }}
      />
      <Tabs
        path={["tasks", id]}
        tabs={canOpenShell(task) || tab === "shell" ? ["Logs", "Shell"] : ["Logs"]}
        tab={tab || "logs"}
      />
      {tab === "shell" ? <Shell task={id} /> : <Logs resource="tasks" id={id} hasEnded={!cluster.tasks.has(id)} />}
    </>
  );
}
