// Defines `davit service logs`, which shows the logs of all tasks of a service, or of one task.

import { buildCommand } from "@stricli/core";
import type { DavitClient, LogQuery } from "#client/types.ts";
import type { LogMessage } from "#contract/services/tasks.ts";
import { DavitError } from "#core/base/errors.ts";
import type { CliContext } from "../../base/context.ts";
import { HISTORY_HELP, LOG_ALIASES, LOG_FLAGS, type LogFlags } from "../../operations/logs/flags.ts";
import { printLogs } from "../../operations/logs/print.ts";
import { findRemovedLogTarget } from "../../operations/logs/removed.ts";
import { singleServiceArgument } from "../../operations/project/short-names.ts";

export const serviceLogs = buildCommand<LogFlags, [string], CliContext>({
  docs: {
    brief: "show the logs of a service or a task",
    fullDescription: `Shows the last two attempts of a service's tasks, or all attempts of one task. ${HISTORY_HELP}`,
  },
  parameters: {
    aliases: LOG_ALIASES,
    positional: singleServiceArgument("read", "SERVICE|TASK", "name, ID or start of the ID"),
    flags: LOG_FLAGS,
  },
  func: showLogs,
});

async function showLogs(this: CliContext, flags: LogFlags, ref: string): Promise<void> {
  await printLogs(this, flags, (client, query, signal) => openLogStream(client, ref, query, signal));
}

/** Opens the log stream for `ref`. Looks first for a service, then for a task, then for a removed service or task. */
async function openLogStream(
  client: DavitClient,
  ref: string,
  query: LogQuery,
  signal: AbortSignal,
): Promise<AsyncIterable<LogMessage>> {
  try {
    await client("GET /v1/services/{ref}", { ref });
    return client.serviceLogs(ref, query, signal);
  } catch (error) {
    if (!(error instanceof DavitError) || error.code !== "not_found") throw error;
    const task = await client("GET /v1/tasks/{ref}", { ref }).catch(() => undefined);
    const isTask =
      task !== undefined || "task" in (await findRemovedLogTarget(client, error, [{ services: ref }, { task: ref }]));
    return isTask ? client.taskLogs(ref, query, signal) : client.serviceLogs(ref, query, signal);
  }
}
