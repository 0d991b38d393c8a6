// Streams a task's logs as JSON lines {stream, at, text, attempt}. Sends either one requested attempt, or the newest
// attempt and, with `follow`, every later one.

import type { ServerResponse } from "node:http";
import { DavitError, reasonOf } from "../../../src/core/model/errors.ts";
import { isFunction } from "../../../src/core/model/function.ts";
import { asId } from "../../../src/core/model/ids.ts";
import type { TaskWork } from "../../../src/core/model/work.ts";
import type { AgentLine, QueryReader } from "../../../src/core/protocol/agent-api.ts";
import { EngineError } from "../../../src/ports/container-engine.ts";
import { exitReason } from "../plan/reasons.ts";
import { attemptOf } from "../plan/types.ts";
import type { SeenContainer } from "../plan/types.ts";
import type { BulkContext } from "./context.ts";
import { LogLines, type LogLine } from "./log-lines.ts";

/** How often a followed log checks for the task's next attempt. */
const NEXT_ATTEMPT_LOOK_MS = 200;

/**
 * Streams until the end of the logs or, with `follow`, until the task stops or the client disconnects. Throws
 * `not_found` if the task has no container.
 */
export async function sendLogs(
  context: BulkContext,
  taskId: string,
  query: QueryReader<"taskLogs">,
  response: ServerResponse,
): Promise<void> {
  const follow = query.get("follow") === "1";
  const wanted = query.get("attempt") === null ? undefined : Number(query.get("attempt"));
  const tail = query.get("tail") === null ? undefined : Number(query.get("tail"));
  const since = query.get("since") === null ? undefined : Date.parse(query.get("since") ?? "");
  if ((tail !== undefined && !Number.isInteger(tail)) || Number.isNaN(since) || Number.isNaN(wanted))
    throw new DavitError("invalid_input", "cannot read the logs: tail, since or attempt is not valid");
  let container = containerOf(context, taskId, wanted);
  if (container === undefined && !(follow && isWork(context, taskId))) {
    throw new DavitError("not_found", `cannot read the logs: task ${taskId} has no container on this node`, {
      wayOut: "see `davit service ps` for why it has not started",
    });
  }
  const reading = beginLines(response);
  let options = {
    follow,
    timestamps: true,
    ...(tail === undefined ? {} : { tail }),
    ...(since === undefined ? {} : { sinceMs: since }),
  };
  // A function is restarted if it hangs or runs out of memory. The reason is in the previous attempt's log, so that is
  // sent too.
  if (container !== undefined && wanted === undefined && functionOf(context, taskId) !== undefined) {
    const before = containerOf(context, taskId, attemptOf(container) - 1);
    if (before !== undefined) await streamOne(context, before, { ...options, follow: false }, response, reading);
  }
  let seen = 0;
  while (!reading.aborted) {
    if (container !== undefined) {
      seen = attemptOf(container);
      await streamOne(context, container, options, response, reading);
      options = { follow, timestamps: true };
    }
    if (!follow || wanted !== undefined || !isWork(context, taskId)) break;
    await context.core.clock.sleep(NEXT_ATTEMPT_LOOK_MS);
    const newest = containerOf(context, taskId, undefined);
    container = newest !== undefined && attemptOf(newest) > seen ? newest : undefined;
  }
  response.end();
}

async function streamOne(
  context: BulkContext,
  container: SeenContainer,
  options: {
    readonly follow: boolean;
    readonly timestamps: boolean;
    readonly tail?: number;
    readonly sinceMs?: number;
  },
  response: ServerResponse,
  signal: AbortSignal,
): Promise<void> {
  const lines = new LogLines();
  const attempt = attemptOf(container);
  const tty = (container.tty ?? (await context.engine.inspectContainer(container.id))?.tty) === true;
  try {
    for await (const chunk of context.engine.logs(container.id, { ...options, tty }, signal))
      await write(response, lines.push(chunk), attempt);
  } catch (error) {
    if (signal.aborted) return;
    if (!(error instanceof EngineError)) throw error;
    await write(
      response,
      [{ stream: "stderr", at: new Date(context.core.clock.nowMs()).toISOString(), text: `davit: ${reasonOf(error)}` }],
      attempt,
    );
  }
  await write(response, [...lines.end(), ...(await killedLine(context, container, options.sinceMs))], attempt);
}

/** Returns an extra log line for a function that the OOM killer ended, because it could not log the reason itself. */
async function killedLine(
  context: BulkContext,
  { id, labels }: SeenContainer,
  sinceMs = 0,
): Promise<readonly LogLine[]> {
  const work = functionOf(context, labels["davit.task"]);
  if (work === undefined) return [];
  const ended = await context.engine.inspectContainer(id).catch(() => undefined);
  if (ended?.oomKilled !== true || ended.finishedAtMs === undefined || ended.finishedAtMs <= sinceMs) return [];
  return [
    { stream: "stderr", at: new Date(ended.finishedAtMs).toISOString(), text: `davit: ${exitReason(ended, work)}` },
  ];
}

/** Returns the task's assignment if the task belongs to a function, and undefined otherwise. */
export function functionOf({ core }: BulkContext, taskId: string | undefined): TaskWork | undefined {
  const work = core.held.tasks.get(asId<"task">(taskId ?? ""));
  return work !== undefined && isFunction(work.container) ? work : undefined;
}

async function write(response: ServerResponse, lines: readonly LogLine[], attempt: number): Promise<void> {
  if (lines.length === 0) return;
  await writeAll(
    response,
    lines.map((line) => `${JSON.stringify({ ...line, attempt } satisfies AgentLine<"taskLogs">)}\n`).join(""),
  );
}

/** Starts a JSON lines response. The returned signal aborts when the client disconnects. */
export function beginLines(response: ServerResponse): AbortSignal {
  const reading = new AbortController();
  response.on("close", () => reading.abort());
  response.writeHead(200, { "content-type": "application/x-ndjson" });
  response.flushHeaders();
  return reading.signal;
}

/**
 * Writes text and waits for a slow client, so that memory use stays bounded. Does nothing after the client has
 * disconnected.
 */
export async function writeAll(response: ServerResponse, text: string): Promise<void> {
  if (response.destroyed || response.write(text)) return;
  await new Promise<void>((resolve) => {
    response.once("drain", resolve);
    response.once("close", resolve);
  });
}

function containerOf(context: BulkContext, taskId: string, attempt: number | undefined): SeenContainer | undefined {
  const ours = context.core.view.containers.filter(
    (container) => container.labels["davit.task"] === taskId && container.state !== "created",
  );
  if (attempt !== undefined) return ours.find((container) => attemptOf(container) === attempt);
  return ours.toSorted((a, b) => attemptOf(b) - attemptOf(a))[0];
}

function isWork(context: BulkContext, taskId: string): boolean {
  for (const work of context.core.held.tasks.values()) if (work.taskId === taskId) return work.desired === "running";
  return false;
}
