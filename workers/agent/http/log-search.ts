// Serves the requests that list and read past logs, from containers and from the archive. The agent only passes the
// output of the helper process on, and kills the helper if it makes no progress or the client disconnects.

import { once } from "node:events";
import type { ServerResponse } from "node:http";
import { text as readText } from "node:stream/consumers";
import { MATCH_TIMEOUT_MS, SLOW_PATTERN_REASON } from "../../../src/core/logs/line-filter.ts";
import { asId } from "../../../src/core/model/ids.ts";
import {
  type ListLogsRequest,
  type ListLogsResponse,
  logKey,
  type ReadLogsMessage,
  type ReadLogsRequest,
} from "../../../src/core/protocol/log-calls.ts";
import type { AgentCore } from "../agent-core.ts";
import { listArchive, logOfContainer } from "../logs/archive-files.ts";
import { containerSource } from "../logs/container-source.ts";
import { type SearchJob, startHelper } from "../logs/start-helper.ts";
import type { ObservedContainer } from "../plan/types.ts";
import type { BulkContext } from "./context.ts";
import { startJsonLines, writeWithBackpressure } from "./logs.ts";

/** Limits the memory of the helper processes. Further searches wait for a free place. */
const MAX_SEARCHES = 8;
const QUEUE_POLL_MS = 50;
const QUEUE_TIMEOUT_MS = 30_000;

type SearchContext = Pick<BulkContext, "logArchive" | "lowerPriority"> & {
  readonly core: Pick<AgentCore, "view" | "assignments" | "clock">;
};

export async function listLogs(
  { core, logArchive }: SearchContext,
  { stack, services }: ListLogsRequest,
): Promise<ListLogsResponse> {
  const nowMs = core.clock.nowMs();
  // Containers are listed first. A container that is removed in between is then in the archive.
  const inContainers = startedContainers(core).map(logOfContainer);
  const archived = (await listArchive(logArchive.options.directory)).map(({ file: _file, ...log }) => log);
  const logs = new Map([...archived, ...inContainers].map((log) => [logKey(log), log]));
  return {
    nowMs,
    logs: [...logs.values()].filter(
      (log) => (stack === undefined || log.stack === stack) && (services?.includes(log.service) ?? true),
    ),
  };
}

export async function sendSearchResults(
  context: SearchContext,
  request: ReadLogsRequest,
  response: ServerResponse,
): Promise<void> {
  const { core } = context;
  const { searches } = context.logArchive;
  const signal = startJsonLines(response);
  for (let waitedMs = 0; searches.size >= MAX_SEARCHES && waitedMs < QUEUE_TIMEOUT_MS; waitedMs += QUEUE_POLL_MS)
    await core.clock.sleep(QUEUE_POLL_MS);
  let warning: string | undefined = `${MAX_SEARCHES} other searches are running on this node; try again later`;
  if (searches.size < MAX_SEARCHES) {
    searches.add(response);
    try {
      const job = await searchJob(context, request);
      warning = signal.aborted ? undefined : await runSearch(context, job, response, signal);
    } finally {
      searches.delete(response);
    }
  }
  response.end(warning === undefined ? "" : `${JSON.stringify({ warning } satisfies ReadLogsMessage)}\n`);
}

async function searchJob({ core, logArchive }: SearchContext, request: ReadLogsRequest): Promise<SearchJob> {
  const keys = new Set(request.keys);
  const containers = startedContainers(core)
    .filter((container) => keys.has(logKey(logOfContainer(container))))
    .map(async (container) => {
      const log = logOfContainer(container);
      const assignment = core.assignments.tasks.get(asId<"task">(log.taskId));
      return { log, source: await containerSource(logArchive.options.engine, container, assignment) };
    });
  return { kind: "search", request, containers: await Promise.all(containers) };
}

/** Returns the reason if the search did not finish. */
async function runSearch(
  { core: { clock }, logArchive, lowerPriority }: SearchContext,
  job: SearchJob,
  response: ServerResponse,
  disconnected: AbortSignal,
): Promise<string | undefined> {
  const stalled = new AbortController();
  const helper = startHelper(logArchive.options, job, AbortSignal.any([disconnected, stalled.signal]));
  // `lowerPriority` returns a function that must be called when the process has exited.
  const onExit = helper.pid === undefined ? undefined : lowerPriority?.(helper.pid);
  helper.once("close", () => onExit?.());
  const passOutputOn = async (): Promise<void> => {
    let timer = clock.after(MATCH_TIMEOUT_MS, () => stalled.abort());
    // Only complete lines are sent, because the helper can be killed in the middle of one.
    let incompleteLine = "";
    for await (const chunk of helper.stdout.setEncoding("utf8") as AsyncIterable<string>) {
      timer.cancel();
      const text = incompleteLine + chunk;
      const end = text.lastIndexOf("\n") + 1;
      incompleteLine = text.slice(end);
      await writeWithBackpressure(response, text.slice(0, end));
      timer = clock.after(MATCH_TIMEOUT_MS, () => stalled.abort());
    }
    timer.cancel();
  };
  const [errorOutput] = await Promise.all([readText(helper.stderr), once(helper, "close"), passOutputOn()]);
  if (helper.exitCode === 0) return undefined;
  if (!stalled.signal.aborted) return `the search failed: ${errorOutput.trim().slice(0, 500) || "it was killed"}`;
  return `the search was stopped: Docker does not respond${job.request.grep === undefined ? "" : `, or ${SLOW_PATTERN_REASON}`}`;
}

function startedContainers({ view }: SearchContext["core"]): readonly ObservedContainer[] {
  return view.containers.filter(({ state, labels }) => state !== "created" && "davit.task" in labels);
}
