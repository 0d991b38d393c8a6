// Serves the requests that list and read past logs, from containers and from the archive (the saved logs of removed
// containers). A helper process does the search, and the agent only forwards the helper's output. The agent kills the
// helper if the search makes no progress or the client disconnects.

import { once } from "node:events";
import type { ServerResponse } from "node:http";
import { text as readText } from "node:stream/consumers";
import { asId } from "#core/base/ids.ts";
import { MATCH_TIMEOUT_MS, SLOW_PATTERN_REASON } from "#core/logs/line-filter.ts";
import {
  type ListLogsRequest,
  type ListLogsResponse,
  logKey,
  type ReadLogsMessage,
  type ReadLogsRequest,
} from "#core/protocol/log-calls.ts";
import type { AgentCore } from "../control/agent-core.ts";
import { listArchive } from "../logs/archive-files.ts";
import { containerLogSource } from "../logs/container-source.ts";
import { type SearchJob, startLogHelper } from "../logs/start-helper.ts";
import { writeWithBackpressure } from "../volumes/base/program.ts";
import type { HttpHandlerContext } from "./context.ts";
import { logsInContainers, startJsonLines } from "./logs.ts";

/** Limits the memory of the helper processes. Further searches wait until one has finished. */
const MAX_CONCURRENT_SEARCHES = 8;
const QUEUE_POLL_MS = 50;
const QUEUE_TIMEOUT_MS = 30_000;

type SearchContext = Pick<HttpHandlerContext, "logArchive" | "lowerPriority"> & {
  readonly core: Pick<AgentCore, "engineView" | "runs" | "assignments" | "clock">;
};

export async function listLogs(
  { core, logArchive }: SearchContext,
  { stack, services }: ListLogsRequest,
): Promise<ListLogsResponse> {
  const nowMs = core.clock.nowMs();
  // List the containers before the archive. If a container is removed between the two steps, the archive has its log.
  const containerLogs = logsInContainers(core).map(({ log }) => log);
  const archived = (await listArchive(logArchive.options.directory)).map(({ file: _file, ...log }) => log);
  const logs = new Map([...archived, ...containerLogs].map((log) => [logKey(log), log]));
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
  const { activeSearches } = context.logArchive;
  const signal = startJsonLines(response);
  for (
    let waitedMs = 0;
    activeSearches.size >= MAX_CONCURRENT_SEARCHES && waitedMs < QUEUE_TIMEOUT_MS;
    waitedMs += QUEUE_POLL_MS
  )
    await core.clock.sleep(QUEUE_POLL_MS);
  let warning: string | undefined =
    `${MAX_CONCURRENT_SEARCHES} other searches are running on this node; try again later`;
  if (activeSearches.size < MAX_CONCURRENT_SEARCHES) {
    activeSearches.add(response);
    try {
      const job = await buildSearchJob(context, request);
      warning = signal.aborted ? undefined : await runSearch(context, job, response, signal);
    } finally {
      activeSearches.delete(response);
    }
  }
  response.end(warning === undefined ? "" : `${JSON.stringify({ warning } satisfies ReadLogsMessage)}\n`);
}

async function buildSearchJob({ core, logArchive }: SearchContext, request: ReadLogsRequest): Promise<SearchJob> {
  const keys = new Set(request.keys);
  const containers = logsInContainers(core)
    .filter(({ log }) => keys.has(logKey(log)))
    .map(async ({ container, ...part }) => {
      const assignment = core.assignments.tasks.get(asId<"task">(part.log.taskId));
      return { ...part, source: await containerLogSource(logArchive.options.engine, container, assignment) };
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
  const helper = startLogHelper(logArchive.options, job, AbortSignal.any([disconnected, stalled.signal]));
  // `lowerPriority` returns a function that must be called when the process has exited.
  const onExit = helper.pid === undefined ? undefined : lowerPriority?.(helper.pid);
  helper.once("close", () => onExit?.());
  const forwardOutput = async (): Promise<void> => {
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
  const [errorOutput] = await Promise.all([readText(helper.stderr), once(helper, "close"), forwardOutput()]);
  if (helper.exitCode === 0) return undefined;
  if (!stalled.signal.aborted) return `the search failed: ${errorOutput.trim().slice(0, 500) || "it was killed"}`;
  return `the search was stopped: Docker does not respond${job.request.grep === undefined ? "" : `, or ${SLOW_PATTERN_REASON}`}`;
}
