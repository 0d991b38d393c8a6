// Defines `davit logs`, which shows the merged logs of the services in the current folder's stack.

import { buildCommand } from "@stricli/core";
import type { CliContext } from "../../base/context.ts";
import { HISTORY_HELP, LOG_ALIASES, LOG_FLAGS, type LogFlags } from "../../operations/logs/flags.ts";
import { printLogs } from "../../operations/logs/print.ts";
import { findRemovedLogTarget, type LogTarget } from "../../operations/logs/removed.ts";
import {
  findProject,
  findService,
  findServices,
  OPTIONAL_SERVICES_ARGUMENT,
  PROJECT_FLAGS,
  type ProjectFlags,
} from "../../operations/project/project.ts";

export const logs = buildCommand<LogFlags & ProjectFlags, string[], CliContext>({
  docs: {
    brief: "show the logs of this folder's stack, or of some of its services",
    fullDescription: `Shows the last two attempts of all tasks together, sorted by time. ${HISTORY_HELP}`,
  },
  parameters: {
    aliases: { ...LOG_ALIASES, p: "projectName" },
    positional: OPTIONAL_SERVICES_ARGUMENT,
    flags: { ...LOG_FLAGS, ...PROJECT_FLAGS },
  },
  async func(flags, ...names) {
    await printLogs(this, flags, async (client, query, signal) => {
      const target = await (names.length === 0 ? findStack(this, flags) : findNamedServices(this, flags, names));
      return client.logs({ ...query, ...target }, signal);
    });
  },
});

/** Returns the folder's stack, if it is deployed or a node still has its logs. */
async function findStack(context: CliContext, flags: ProjectFlags): Promise<LogTarget> {
  try {
    const [service] = await findServices(context, flags, []);
    return { stack: service?.stack ?? "" };
  } catch (error) {
    const stack = await findProject(context, flags);
    return await findRemovedLogTarget(await context.client(), error, stack === undefined ? [] : [{ stack }]);
  }
}

/** Returns the services with these short or full names, including removed ones whose logs are still on a node. */
async function findNamedServices(
  context: CliContext,
  flags: ProjectFlags,
  names: readonly string[],
): Promise<LogTarget> {
  const fullNames: string[] = [];
  for (const name of names) {
    try {
      fullNames.push((await findService(context, flags, name)).name);
    } catch (error) {
      const stack = await findProject(context, flags);
      const inStack = stack === undefined ? [] : [{ stack, services: `${stack}_${name}` }];
      const byFullName = { ...(flags.projectName !== undefined && { stack: flags.projectName }), services: name };
      fullNames.push(
        (await findRemovedLogTarget(await context.client(), error, [...inStack, byFullName])).services ?? name,
      );
    }
  }
  return { services: fullNames.join(",") };
}
