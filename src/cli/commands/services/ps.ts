// Defines `davit ps`, which lists the tasks of the cluster, of a stack, or of services of the current folder's stack.

import { buildCommand } from "@stricli/core";
import type { TaskView } from "#contract/services/tasks.ts";
import { DavitError } from "#core/base/errors.ts";
import { type CliContext, JSON_FLAG, printInfo, printJson } from "../../base/context.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { variadicRefArgument, completeStackNames } from "../../base/refs.ts";
import { withSharedReads } from "../../base/shared-reads.ts";
import {
  findProject,
  findServices,
  PROJECT_ALIASES,
  PROJECT_FLAGS,
  type ProjectFlags,
} from "../../operations/project/project.ts";
import { printTasks } from "../../render/tasks.ts";

type Flags = ProjectFlags & { readonly all: boolean; readonly node?: string; readonly json: boolean };

export const ps = buildCommand<Flags, string[], CliContext>({
  docs: { brief: "list the tasks of all services, or of a stack; a task is one container" },
  parameters: {
    aliases: { ...PROJECT_ALIASES, a: "all" },
    positional: {
      ...variadicRefArgument(
        "STACK|SERVICE",
        "stacks, or services of this folder's stack (default: the whole cluster)",
        completeStackNames,
      ),
      minimum: 0,
    },
    flags: {
      all: booleanFlag("include stopped tasks"),
      node: stringFlag("NODE", "show only tasks on this node"),
      json: JSON_FLAG,
      ...PROJECT_FLAGS,
      projectName: { ...PROJECT_FLAGS.projectName, brief: "show only this stack" },
    },
  },
  async func({ all, node, json, ...projectFlags }, ...names) {
    const context = withSharedReads(this);
    const isSelected = await taskFilter(context, projectFlags, names);
    const client = await context.client();
    const [allTasks, services] = await Promise.all([
      client("GET /v1/tasks", { all, ...(node === undefined ? {} : { node }) }),
      json ? [] : client("GET /v1/services"),
    ]);
    const tasks = allTasks.filter(isSelected);
    if (json) return printJson(this, tasks);
    await printTasks(context, tasks);
    const stoppedNames = services
      .filter(({ id, stack, stopped }) => stopped === true && isSelected({ serviceId: id, ...(stack && { stack }) }))
      .map(({ name }) => name);
    if (stoppedNames.length > 0)
      printInfo(this, `stopped: ${stoppedNames.join(", ")}; \`davit start\` starts services again`);
  },
});

async function taskFilter(
  context: CliContext,
  flags: ProjectFlags,
  names: readonly string[],
): Promise<(task: Pick<TaskView, "serviceId" | "stack">) => boolean> {
  const hasProjectFlag = Object.values(flags).some((value) => value !== undefined);
  if (names.length === 0 && !hasProjectFlag) return () => true;
  if (names.length === 0) {
    const [service] = await findServices(context, flags, []);
    return ({ stack }) => stack === service?.stack;
  }
  // The Compose file may choose the cluster, so the file is read before the first request.
  await findProject(context, flags);
  const client = await context.client();
  const stacks = hasProjectFlag ? [] : (await client("GET /v1/stacks")).filter(({ name }) => names.includes(name));
  const serviceNames = names.filter((name) => !stacks.some((stack) => stack.name === name));
  const services = serviceNames.length === 0 ? [] : await findServicesWithStackHint(context, flags, serviceNames);
  return (task) => stacks.some(({ name }) => name === task.stack) || services.some(({ id }) => id === task.serviceId);
}

/**
 * Finds the services. Outside a Compose project, an unknown name is more likely meant as a stack, so the error then
 * says "no stack or service".
 */
async function findServicesWithStackHint(context: CliContext, flags: ProjectFlags, names: readonly string[]) {
  try {
    return await findServices(context, flags, names);
  } catch (error) {
    const isNotFound = error instanceof DavitError && error.code === "not_found";
    if (!isNotFound || (await findProject(context, flags)) !== undefined) throw error;
    throw new DavitError("not_found", error.message.replace("no service", "no stack or service"), {
      hint: "`davit stack ls` and `davit service ls` list the names",
    });
  }
}
