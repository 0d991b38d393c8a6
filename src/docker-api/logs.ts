// Handles the Docker API's requests for the logs of a service or a task. Each line is one frame of Docker's stream
// format, with the IDs from which the docker CLI builds the line's prefix.

import type { LogLine, LogMessage, LogQuery, TaskView } from "#contract/services/tasks.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { unlessMissing } from "./cluster-reader.ts";
import { defined } from "./conventions.ts";
import { type DockerRequest, type Handlers, isSet, streamed, timeOf } from "./handler.ts";
import { readService } from "./services.ts";
import { invalidField } from "./shapes.ts";

/** The first byte of a frame. After an `error` frame, the docker CLI prints its text and fails. */
const STREAM_NUMBERS = { stdout: 1, stderr: 2, error: 3 } as const;
const FRAME_HEADER_BYTES = 8;

type LogSource = {
  readonly tasks: readonly TaskView[];
  /** The output of a service with a terminal has no frames. */
  readonly isRaw: boolean;
  readonly open: (query: LogQuery, signal: AbortSignal) => AsyncIterable<LogMessage>;
};

export const LOG_HANDLERS: Handlers = {
  "GET /services/{ref}/logs": async (request) => {
    const { id, spec, tasks } = await readService(request);
    const isRaw = spec.template.container.tty === true;
    return logResponse(request, {
      tasks,
      isRaw,
      open: (query, signal) => request.client.serviceLogs(id, query, signal),
    });
  },
  "GET /tasks/{ref}/logs": async (request) => {
    const { client, ref } = request;
    const task = await client("GET /v1/tasks/{ref}", { ref });
    const { spec } = await readService({ ...request, ref: task.serviceId });
    const isRaw = spec.template.container.tty === true;
    return logResponse(request, {
      tasks: [task],
      isRaw,
      open: (query, signal) => client.taskLogs(task.id, query, signal),
    });
  },
};

function logResponse(request: DockerRequest, source: LogSource): Response {
  const { query } = request;
  if (!isSet(query, "stdout") && !isSet(query, "stderr")) throw invalidField("the query", "needs stdout or stderr");
  const tail = query.get("tail") || "all";
  if (!/^(all|-?\d{1,9})$/.test(tail)) throw invalidField("the parameter tail", "must be a number or all");
  const isoTimeOf = (name: string): string | undefined => {
    const timeMs = timeOf(query, name);
    return timeMs === undefined ? undefined : new Date(timeMs).toISOString();
  };
  const logQuery = defined({
    follow: isSet(query, "follow"),
    tail: Number(tail) >= 0 ? Number(tail) : undefined,
    since: isoTimeOf("since"),
    until: isoTimeOf("until"),
    // Swarm shows the logs of the tasks that have ended too.
    all: true,
  });
  const type = `application/vnd.docker.${source.isRaw ? "raw" : "multiplexed"}-stream`;
  return streamed(type, async function* (signal) {
    try {
      yield* logFrames(request, source, source.open(logQuery, signal));
    } catch (error) {
      yield frameOf(source, "error", `${reasonOf(error)}\n`);
    }
  });
}

async function* logFrames(
  { client, query }: DockerRequest,
  source: LogSource,
  messages: AsyncIterable<LogMessage>,
): AsyncGenerator<Uint8Array> {
  const tasks = new Map<string, TaskView | undefined>(source.tasks.map((task) => [task.id, task]));
  const gaps: string[] = [];
  for await (const message of messages) {
    if (message.kind === "note") {
      if (message.node === undefined) continue;
      const task = [...tasks.values()].find((each) => each?.node === message.node);
      const line = { at: task?.stateAt ?? "", text: `davit: ${message.message}` };
      if (!isSet(query, "follow") || task === undefined) gaps.push(message.message);
      else yield frameOf(source, "stderr", renderLine(line, task, query));
      continue;
    }
    const { taskId: ref = "", stream } = message;
    if (!isSet(query, stream)) continue;
    if (!tasks.has(ref)) tasks.set(ref, await unlessMissing(client("GET /v1/tasks/{ref}", { ref })));
    // The docker CLI fails on a line whose task it cannot look up. `davit logs --all` shows those lines.
    const task = tasks.get(ref);
    if (task !== undefined) yield frameOf(source, stream, renderLine(message, task, query));
  }
  if (gaps.length > 0) throw new DavitError("unavailable", `incomplete log stream: ${gaps.join("; ")}`);
}

function renderLine({ at, text }: Pick<LogLine, "at" | "text">, task: TaskView, query: URLSearchParams): string {
  const ids = Object.entries({ node: task.nodeId ?? "", service: task.serviceId, task: task.id });
  const details = ids.map(([kind, id]) => `com.docker.swarm.${kind}.id=${id}`).join(",");
  return `${isSet(query, "timestamps") ? `${at} ` : ""}${isSet(query, "details") ? `${details} ` : ""}${text}\n`;
}

function frameOf({ isRaw }: LogSource, stream: keyof typeof STREAM_NUMBERS, text: string): Uint8Array {
  const payload = Buffer.from(text);
  if (isRaw) return payload;
  const header = Buffer.alloc(FRAME_HEADER_BYTES);
  header.writeUInt8(STREAM_NUMBERS[stream], 0);
  header.writeUInt32BE(payload.length, 4);
  return Buffer.concat([header, payload]);
}
