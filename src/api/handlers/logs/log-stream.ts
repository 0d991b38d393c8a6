// Responds to a request for logs with an event stream: first the past lines, sorted by time, and with `follow` then the
// new ones. An unreachable node is reported as a `note` event and does not end the stream.

import type { LogQuery } from "#contract/services/tasks.ts";
import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { compilePattern, toLogTime } from "#core/logs/line-filter.ts";
import { type LogSelection, selectedTaskLogs } from "#core/logs/select-logs.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { eventStream } from "../../server/event-stream.ts";
import { findLogs, type FoundLogs } from "./find-logs.ts";
import { LogFollower, startedAttempts } from "./log-follower.ts";
import { LogRequest } from "./log-request.ts";
import { sendPastLines } from "./past-lines.ts";

/**
 * Buffer limit for slow clients. It is large because each followed task can still add one line of up to 64 KiB after
 * sending has paused for the client.
 */
const MAX_BUFFERED_BYTES = 16 * 1024 * 1024;

/** The stack, services, job run or task whose logs are requested. The query can narrow the selection. */
export type LogSubject = Pick<LogSelection, "stack" | "run"> & {
  /** Names or IDs of services, or names of removed services. */
  readonly serviceRefs?: readonly string[];
  readonly taskRef?: string;
  /** The error to throw if no node has a log. Set it if the coordinator does not know the requested object. */
  readonly notFound?: DavitError;
};

/** Throws `invalid_input` for a query that contradicts itself, and `not_found` for a name that no log has. */
export async function logStream(
  deps: ApiDependencies,
  actor: Actor,
  query: LogQuery,
  subject: LogSubject,
): Promise<Response> {
  validateQuery(query);
  const { state } = deps.backend.world();
  const services = subject.serviceRefs?.map((ref) => lookUpOrFallback(() => resolveService(state, ref).name, ref));
  const taskRefs = [subject.taskRef, query.task].filter((ref) => ref !== undefined);
  const selection: LogSelection = {
    ...optionalField("stack", subject.stack),
    ...optionalField("run", subject.run),
    ...optionalField(
      "services",
      services?.map(({ value }) => value),
    ),
    ...optionalField("attempt", query.attempt),
    taskRefs,
    includesHistory: isHistoryQuery(query) || taskRefs.length > 0,
  };
  const attempts = startedAttempts(state, selection);
  const found = await findLogs(deps, actor, selection);
  if (subject.notFound !== undefined && found.logs.length === 0) throw withMissingLogsNote(subject.notFound, found);
  for (const { value: name, notFoundError } of services ?? [])
    if (notFoundError !== undefined && !hasServiceLogs(found, name)) throw withMissingLogsNote(notFoundError, found);
  return eventStream(
    deps,
    actor,
    async (sink) => {
      const request = new LogRequest(deps, actor, query, sink);
      for (const note of found.notes) request.sendNote(note);
      if (found.logs.length === 0 && found.notes.length === 0)
        request.sendNote({ message: describeNoLogs(selection, selectedTaskLogs(state, selection).length > 0) });
      const positions = await sendPastLines(request, found);
      if (query.follow === true) await new LogFollower(request, selection, attempts, positions).run(found);
    },
    MAX_BUFFERED_BYTES,
  );
}

/** Whether the query asks for all logs that the nodes keep, not only for the recent ones. */
export function isHistoryQuery({ all, since, until, grep, task, attempt }: LogQuery): boolean {
  return all === true || [since, until, grep, task, attempt].some((value) => value !== undefined);
}

/** Returns the result of a lookup, or else `fallback` together with the lookup's `not_found` error. */
export function lookUpOrFallback<Value>(
  lookUp: () => Value,
  fallback: Value,
): { readonly value: Value; readonly notFoundError?: DavitError } {
  try {
    return { value: lookUp() };
  } catch (error) {
    if (error instanceof DavitError && error.code === "not_found") return { value: fallback, notFoundError: error };
    throw error;
  }
}

function validateQuery({ follow, since, until, attempt, grep, ignoreCase }: LogQuery): void {
  const refuse = (reason: string, hint: string): never => {
    throw new DavitError("invalid_input", `cannot read the logs: ${reason}`, { hint });
  };
  if (follow === true && (until ?? attempt) !== undefined)
    refuse(`follow cannot be combined with ${until === undefined ? "attempt" : "until"}`, "leave one of them out");
  if (since !== undefined && until !== undefined && toLogTime(since) >= toLogTime(until))
    refuse(`since (${since}) is not before until (${until})`, "swap the two times");
  if (ignoreCase === true && grep === undefined)
    refuse("there is no pattern whose case could be ignored", "add one with grep");
  if (grep !== undefined) compilePattern(grep);
}

function hasServiceLogs({ listings }: FoundLogs, service: string): boolean {
  return listings.some(({ logs }) => logs.some((log) => log.service === service));
}

/** Adds to a `not_found` error why no logs were found, and names the nodes that did not respond. */
function withMissingLogsNote(error: DavitError, { listings }: FoundLogs): DavitError {
  const names = listings.filter(({ kind }) => kind === "failed").map(({ node }) => node.name);
  const note =
    names.length === 0
      ? "if it was removed, it wrote nothing or its logs are no longer kept"
      : `${names.join(", ")} did not respond, and may still have its logs`;
  const message = `${error.message} (${note})`;
  return new DavitError(error.code, message, optionalField("hint", error.hint));
}

function describeNoLogs({ taskRefs, attempt }: LogSelection, hasTasks: boolean): string {
  if (attempt !== undefined || taskRefs.length > 0)
    return `no node has a log of this ${attempt === undefined ? "task" : "attempt"}: it did not start, wrote nothing, or its log is no longer kept`;
  return hasTasks ? "no container has started yet" : "no task has run yet, or no log of it is kept";
}
