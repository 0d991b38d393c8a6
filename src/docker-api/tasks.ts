// Handles the Docker API's requests for tasks.

import type { TaskView } from "#contract/services/tasks.ts";
import { DavitError } from "#core/base/errors.ts";
import { type ServiceSpecs, unlessMissing } from "./cluster-reader.ts";
import { withStackLabel } from "./conventions.ts";
import { applyFilters, type FilterRules, hasLabel, parseFilters } from "./filters.ts";
import type { DockerRequest, Handlers } from "./handler.ts";
import { desiredStateOf, toSwarmTaskObject } from "./views.ts";

/**
 * The filter with which a docker command that waits for an update asks for the tasks that have the service's current
 * settings.
 */
const UP_TO_DATE = "_up-to-date";

const VIEW_FILTERS: FilterRules<TaskView> = {
  id: ({ id }, value) => id.startsWith(value),
  name: ({ name }, value) => name.startsWith(value),
  service: ({ service, serviceId }, value) => value === serviceId || value === service,
  node: ({ node, nodeId }, value) => value === nodeId || value === node,
  "desired-state": (task, value) => desiredStateOf(task) === value,
  runtime: (_task, value) => value === "container",
  [UP_TO_DATE]: ({ isOutdated }) => isOutdated !== true,
};

export const TASK_HANDLERS: Handlers = {
  "GET /tasks": async (request) => {
    const { cluster, query, knowsNewFields } = request;
    const filters = parseFilters(query, [...Object.keys(VIEW_FILTERS), "label"]);
    const all = await (filters.has(UP_TO_DATE) ? cluster.tasksForProgress() : cluster.tasks());
    const matching = applyFilters(all, filters, VIEW_FILTERS).filter(({ desired }) => desired !== "remove");
    const tasks = applyFilters(
      await withSpecs(request, filters.has(UP_TO_DATE) ? ofLastRuns(matching) : matching),
      filters,
      {
        label: ({ specs: { spec } }, value) => hasLabel(withStackLabel(spec.labels, spec.stack), value),
      },
    );
    return Response.json(tasks.map(({ task, specs }) => toSwarmTaskObject(task, specs, knowsNewFields)));
  },
  "GET /tasks/{ref}": async (request) => {
    const { client, ref, knowsNewFields } = request;
    const task = await unlessMissing(client("GET /v1/tasks/{ref}", { ref }));
    const [found] = await withSpecs(request, task === undefined ? [] : [task]);
    if (found === undefined) throw new DavitError("not_found", `task ${ref.slice(0, 255)} not found`);
    return Response.json(toSwarmTaskObject(found.task, found.specs, knowsNewFields));
  },
};

/** Drops the tasks of each job's earlier runs. Tasks of other services are kept. */
function ofLastRuns(tasks: readonly TaskView[]): readonly TaskView[] {
  const lastRuns = new Map<string, number>();
  for (const { serviceId, run = 0 } of tasks) lastRuns.set(serviceId, Math.max(run, lastRuns.get(serviceId) ?? 0));
  return tasks.filter(({ serviceId, run = 0 }) => run === lastRuns.get(serviceId));
}

/** Leaves out the tasks of removed services. */
async function withSpecs(
  { cluster }: DockerRequest,
  tasks: readonly TaskView[],
): Promise<readonly { readonly task: TaskView; readonly specs: ServiceSpecs }[]> {
  const specsById = await cluster.specsOf(
    tasks,
    ({ serviceId }) => serviceId,
    ({ versions }, task) => versions.some(({ version }) => version === task.specVersion),
  );
  return tasks.flatMap((task) => {
    const specs = specsById.get(task.serviceId);
    return specs === undefined ? [] : { task, specs };
  });
}
