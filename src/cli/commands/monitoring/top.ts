// Defines `davit top`, which shows the current resource usage of nodes, services and tasks. On a terminal it refreshes
// until Ctrl-C; otherwise it prints once.

import { buildCommand } from "@stricli/core";
import type { DavitClient } from "#client/types.ts";
import type { UsageView } from "#contract/monitoring/usage.ts";
import { DavitError } from "#core/base/errors.ts";
import { type CliContext, JSON_FLAG, printInfo, delay, printResult, printJson } from "../../base/context.ts";
import { booleanFlag } from "../../base/flags.ts";
import { completeServiceNames } from "../../base/refs.ts";
import { serviceParser } from "../../operations/project/short-names.ts";
import { LiveLines } from "../../render/live.ts";
import { tableWidth } from "../../render/table.ts";
import { missingNodeWarnings, USAGE_SORT_ORDERS, type UsageLayout, usageLines } from "../../render/usage.ts";

const REFRESH_INTERVAL_MS = 2_000;

type TopFlags = UsageLayout & { readonly once: boolean; readonly json: boolean };

export const top = buildCommand<TopFlags, [string | undefined], CliContext>({
  docs: {
    brief: "show the CPU, memory and network usage of nodes and services",
    fullDescription: `Shows the current resource usage of nodes and services. On a terminal it updates every 2 seconds until Ctrl-C.

CPU      busy cores: 0.50 is half of one core
MEMORY   without cached files that the kernel can drop
IN, OUT  network traffic
REQ/S    requests through ingress routes; 5XX/S: failed requests
asleep   frozen, because the whole stack is idle
-        not measured`,
  },
  parameters: {
    positional: {
      kind: "tuple",
      parameters: [
        {
          placeholder: "SERVICE",
          brief: "show only this service and its tasks (name or ID)",
          proposeCompletions: completeServiceNames,
          ...serviceParser("read"),
          optional: true,
        },
      ],
    },
    flags: {
      tasks: booleanFlag("also show each task"),
      sort: { kind: "enum", values: USAGE_SORT_ORDERS, brief: "order of services and tasks", default: "cpu" },
      once: booleanFlag("print once, even on a terminal"),
      json: JSON_FLAG,
    },
  },
  async func({ tasks, sort, once, json }, ref) {
    const client = await this.client();
    const onlyServiceId = ref === undefined ? undefined : (await client("GET /v1/services/{ref}", { ref })).id;
    const layout = { sort, tasks: tasks || onlyServiceId !== undefined };
    const usage = await fetchUsage(client, onlyServiceId);
    if (json) return printJson(this, usage);
    if (!once && this.terminal.isInteractive)
      return await showLiveUsage(this, usage, () => fetchUsage(client, onlyServiceId), layout);
    for (const line of missingNodeWarnings(usage)) printInfo(this, line);
    printResult(this, usageLines(usage, layout, tableWidth(this)).join("\n"));
  },
});

/** Fetches the usage. With `onlyServiceId`, other services and their tasks are left out. */
async function fetchUsage(client: DavitClient, onlyServiceId: string | undefined): Promise<UsageView> {
  const usage = await client("GET /v1/usage");
  if (onlyServiceId === undefined) return usage;
  const services = usage.services.filter(({ id }) => id === onlyServiceId);
  return { ...usage, services, tasks: usage.tasks.filter(({ serviceId }) => serviceId === onlyServiceId) };
}

/** Refreshes the tables until Ctrl-C, and keeps running while the coordinator restarts. */
async function showLiveUsage(
  context: CliContext,
  initialUsage: UsageView,
  fetchNext: () => Promise<UsageView>,
  layout: UsageLayout,
): Promise<void> {
  const { terminal } = context;
  const liveLines = new LiveLines(terminal, "stdout");
  const linesOf = (usage: UsageView): readonly string[] => [
    ...missingNodeWarnings(usage),
    // Live lines leave the last column free.
    ...usageLines(usage, layout, terminal.size().columns - 1),
  ];
  const abortController = new AbortController();
  const interrupted = Promise.withResolvers<undefined>();
  const removeInterruptListener = context.onInterrupt(() => (abortController.abort(), interrupted.resolve(undefined)));
  try {
    let lines: readonly string[] | undefined = linesOf(initialUsage);
    while (lines !== undefined) {
      liveLines.show(lines);
      await delay(context, REFRESH_INTERVAL_MS, abortController.signal);
      if (abortController.signal.aborted) return;
      lines = await Promise.race([fetchNext().then(linesOf, outageLines), interrupted.promise]);
    }
  } finally {
    removeInterruptListener();
  }
}

function outageLines(error: unknown): readonly string[] {
  if (!(error instanceof DavitError) || (error.code !== "unavailable" && error.code !== "timeout")) throw error;
  return ["waiting for the coordinator; press Ctrl-C to stop", error.message];
}
