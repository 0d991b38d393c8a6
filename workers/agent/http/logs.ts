// Streams a task's logs as JSON lines {stream, at, text, attempt}. Each restart of a task is a new attempt.
// The request can name one attempt. Otherwise the logs of the last two attempts are sent, and with `follow`
// also those of all later attempts. This file reads only the logs of existing containers. log-search.ts also reads the
// saved logs of removed containers.

import type { ServerResponse } from "node:http";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import type { AgentLine, QueryReader } from "#core/protocol/agent-api.ts";
import { EngineError } from "#ports/container-engine.ts";
import type { AgentCore } from "../control/agent-core.ts";
import { type LogPart, logPartsOf, periodComparer } from "../logs/attempt-logs.ts";
import { oomKillLine } from "../logs/container-source.ts";
import { LogLineSplitter, type LogLine } from "../logs/log-lines.ts";
import { type LogGap, SkippedFiles } from "../logs/skipped-files.ts";
import { attemptOf } from "../plan/base/types.ts";
import type { ObservedContainer } from "../plan/base/types.ts";
import { writeWithBackpressure } from "../volumes/base/program.ts";
import type { HttpHandlerContext } from "./context.ts";

/** How often to check for the task's next attempt when `follow` is set. */
const NEXT_ATTEMPT_POLL_MS = 200;

/**
 * Streams until the end of the logs or, with `follow`, until the task stops or the client disconnects. Throws
 * `not_found` if the task has no container.
 */
export async function sendLogs(
  context: HttpHandlerContext,
  taskId: string,
  query: QueryReader<"taskLogs">,
  response: ServerResponse,
): Promise<void> {
  const follow = query.get("follow") === "1";
  const requestedAttempt = query.get("attempt") === null ? undefined : Number(query.get("attempt"));
  const tail = query.get("tail") === null ? undefined : Number(query.get("tail"));
  const sinceMs = query.get("since") === null ? undefined : Date.parse(query.get("since") ?? "");
  if ((tail !== undefined && !Number.isInteger(tail)) || Number.isNaN(sinceMs) || Number.isNaN(requestedAttempt))
    throw new DavitError(
      "invalid_input",
      "cannot read the logs: the parameter 'tail', 'since' or 'attempt' is not valid",
    );
  const logs = logsOfTask(context, taskId).filter(({ log }) => log.attempt === (requestedAttempt ?? log.attempt));
  if (logs.length === 0 && !(follow && isAssignedToRun(context, taskId))) {
    throw new DavitError("not_found", `cannot read the logs: task ${taskId} has no container on this node`, {
      hint: "see `davit service ps SERVICE` for why it has not started",
    });
  }
  const signal = startJsonLines(response);
  let options = {
    follow,
    timestamps: true,
    ...(tail === undefined ? {} : { tail }),
    ...(sinceMs === undefined ? {} : { sinceMs }),
  };
  // The previous attempt shows why the task was restarted.
  let unsent = logs.slice(-2);
  let lastAttempt = 0;
  while (!signal.aborted) {
    for (const part of unsent) {
      lastAttempt = part.log.attempt;
      await streamAttempt(context, part, { ...options, follow: follow && part === unsent.at(-1) }, response, signal);
    }
    if (!follow || requestedAttempt !== undefined || !isAssignedToRun(context, taskId)) break;
    if (unsent.length > 0) options = { follow, timestamps: true };
    await context.core.clock.sleep(NEXT_ATTEMPT_POLL_MS);
    const sentUpTo = lastAttempt;
    unsent = logsOfTask(context, taskId).filter(({ log }) => log.attempt > sentUpTo);
  }
  response.end();
}

async function streamAttempt(
  context: HttpHandlerContext,
  { container, log: { taskId, attempt }, ...period }: ContainerLog,
  options: {
    readonly follow: boolean;
    readonly timestamps: boolean;
    readonly tail?: number;
    readonly sinceMs?: number;
  },
  response: ServerResponse,
  signal: AbortSignal,
): Promise<void> {
  const splitter = new LogLineSplitter();
  const tty = (container.tty ?? (await context.engine.inspectContainer(container.id))?.tty) === true;
  const sinceMs = Math.max(options.sinceMs ?? 0, period.sinceMs ?? 0);
  const request = { ...options, tty, ...(sinceMs > 0 && { sinceMs }) };
  // The container may start again while its log is read. The lines from then on are sent with that attempt.
  const ownLines = (lines: readonly LogLine[]): readonly LogLine[] => {
    const { restarts = [] } = context.core.runs.all.get(asId<"task">(taskId)) ?? {};
    const next = restarts.find((restart) => restart.attempt > attempt && restart.container === attemptOf(container));
    if (next === undefined) return lines;
    const compare = periodComparer({ untilMs: next.sinceMs });
    return lines.filter((line) => compare(line) === 0);
  };
  const logPath = options.follow ? container.logPath : undefined;
  using skipped = logPath === undefined ? undefined : new SkippedFiles(context.core.clock, logPath);
  const withGap = (line: LogLine): readonly LogLine[] => {
    const gap = skipped?.gapBefore(line.at);
    return gap === undefined ? [line] : [gapLine(gap), line];
  };
  try {
    for await (const chunk of context.engine.logs(container.id, request, signal)) {
      const lines = splitter.push(chunk);
      const own = ownLines(lines);
      await writeLines(response, own.flatMap(withGap), attempt);
      if (own.length < lines.length) return;
    }
  } catch (error) {
    if (signal.aborted) return;
    if (!(error instanceof EngineError)) throw error;
    await writeLines(
      response,
      [{ stream: "stderr", at: new Date(context.core.clock.nowMs()).toISOString(), text: `davit: ${reasonOf(error)}` }],
      attempt,
    );
  }
  await writeLines(
    response,
    [...ownLines(splitter.end()), ...(await readOomKillLine(context, container, options.sinceMs))],
    attempt,
  );
}

function gapLine({ after, before }: LogGap): Omit<AgentLine<"taskLogs">, "attempt"> {
  const text = `lines between ${after} and ${before} are missing, because the task writes faster than they can be followed`;
  return { stream: "stderr", at: after, text, isNote: true };
}

/** Returns an extra log line if the OOM killer ended a serverless function, which cannot log that reason itself. */
async function readOomKillLine(
  context: HttpHandlerContext,
  { id, labels }: ObservedContainer,
  sinceMs = 0,
): Promise<readonly LogLine[]> {
  const assignment = functionAssignmentOf(context, labels["davit.task"]);
  if (assignment === undefined) return [];
  const inspected = await context.engine.inspectContainer(id).catch(() => undefined);
  const line = inspected && oomKillLine(inspected, assignment);
  return line === undefined || Date.parse(line.at) <= sinceMs ? [] : [line];
}

/** Returns the task's assignment if the task belongs to a serverless function, and undefined otherwise. */
export function functionAssignmentOf(
  { core }: HttpHandlerContext,
  taskId: string | undefined,
): TaskAssignment | undefined {
  const assignment = core.assignments.tasks.get(asId<"task">(taskId ?? ""));
  return assignment !== undefined && isServerlessFunction(assignment.container) ? assignment : undefined;
}

async function writeLines(response: ServerResponse, lines: readonly LogLine[], attempt: number): Promise<void> {
  if (lines.length === 0) return;
  await writeWithBackpressure(
    response,
    lines.map((line) => `${JSON.stringify({ ...line, attempt } satisfies AgentLine<"taskLogs">)}\n`).join(""),
  );
}

/** Starts a JSON lines response. The returned signal aborts when the client disconnects. */
export function startJsonLines(response: ServerResponse): AbortSignal {
  const abortController = new AbortController();
  response.on("close", () => abortController.abort());
  response.writeHead(200, { "content-type": "application/x-ndjson" });
  response.flushHeaders();
  return abortController.signal;
}

type ContainerLog = LogPart & { readonly container: ObservedContainer };

/** Returns the log of each attempt whose container still exists. */
export function logsInContainers({
  engineView,
  runs,
}: Pick<AgentCore, "engineView" | "runs">): readonly ContainerLog[] {
  return engineView.containers.flatMap((container) => {
    const taskId = container.labels["davit.task"];
    if (container.state === "created" || taskId === undefined) return [];
    return logPartsOf(container, runs.all.get(asId<"task">(taskId))).map((part) => ({ ...part, container }));
  });
}

function logsOfTask({ core }: HttpHandlerContext, taskId: string): readonly ContainerLog[] {
  return logsInContainers(core)
    .filter(({ log }) => log.taskId === taskId)
    .toSorted((a, b) => a.log.attempt - b.log.attempt);
}

function isAssignedToRun(context: HttpHandlerContext, taskId: string): boolean {
  for (const assignment of context.core.assignments.tasks.values())
    if (assignment.taskId === taskId) return assignment.desired === "running";
  return false;
}
