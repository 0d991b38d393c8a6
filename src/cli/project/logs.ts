// Defines `davit logs`, which merges the logs of the services of the current folder's stack.

import { buildCommand } from "@stricli/core";
import type { LogMessage } from "../../contract/tasks.ts";
import type { CliContext } from "../context.ts";
import { LOG_ALIASES, LOG_FLAGS, type LogFlags, printLogs } from "../service/logs.ts";
import { findServices, OPTIONAL_SERVICES, PROJECT_FLAGS, type ProjectFlags } from "./project.ts";

/** Longer logs are sorted in parts of this many lines, to limit memory use. */
const MAX_SORTED_LINES = 200_000;

export const logs = buildCommand<LogFlags & ProjectFlags, string[], CliContext>({
  docs: {
    brief: "show the logs of this folder's stack, or of some of its services",
    fullDescription: "Shows the logs of all tasks together. Without --follow, the lines are sorted by time.",
  },
  parameters: {
    aliases: { ...LOG_ALIASES, p: "projectName" },
    positional: OPTIONAL_SERVICES,
    flags: { ...LOG_FLAGS, ...PROJECT_FLAGS },
  },
  async func(flags, ...names) {
    const services = await findServices(this, flags, names);
    const selection =
      names.length === 0 ? { stack: services[0]?.stack ?? "" } : { services: services.map(({ id }) => id).join(",") };
    await printLogs(this, flags, async (client, query, signal) => {
      const messages = client.logs({ ...query, ...selection }, signal);
      return flags.follow ? messages : sortedByTime(messages);
    });
  },
});

async function* sortedByTime(messages: AsyncIterable<LogMessage>): AsyncGenerator<LogMessage> {
  const lines: { readonly atMs: number; readonly message: LogMessage }[] = [];
  const takeSorted = () =>
    lines
      .splice(0)
      .sort((a, b) => a.atMs - b.atMs)
      .map(({ message }) => message);
  try {
    for await (const message of messages) {
      if (message.kind === "note") yield message;
      else if (lines.push({ atMs: Date.parse(message.at), message }) >= MAX_SORTED_LINES) yield* takeSorted();
    }
  } finally {
    yield* takeSorted();
  }
}
