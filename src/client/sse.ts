// Reads server-sent events from a response body, and notices when the stream has gone silent.

import type { IncomingMessage } from "node:http";
import { createParser } from "eventsource-parser";
import type { Problem } from "#contract/base/problem.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { NoAnswerError, errorFromProblem } from "./response-errors.ts";

export type ServerEvent = { readonly event: string; readonly data: unknown; readonly id?: string };

/** Idle timeout of a stream: three keep-alive intervals without data. */
const IDLE_TIMEOUT_MS = 45_000;
/** Size limit for one event, which may hold the progress of a thousand tasks. */
const MAX_EVENT_CHARS = 32 * 1024 * 1024;

/**
 * Yields the events of a response until the response ends. Returns without an error if `signal` aborts. Throws on a
 * `problem` event or a broken connection.
 */
export async function* readEvents(
  message: IncomingMessage,
  signal: AbortSignal | undefined,
): AsyncGenerator<ServerEvent> {
  const events: ServerEvent[] = [];
  const parser = createParser({
    maxBufferSize: MAX_EVENT_CHARS,
    onEvent: ({ event = "message", data, id }) => events.push({ event, data: JSON.parse(data), ...(id && { id }) }),
    onError: ({ type }) => {
      if (type === "max-buffer-size-exceeded")
        throw new DavitError("too_large", "cannot read the events: one of them is too large");
    },
  });
  message.setEncoding("utf8");
  let idleTimer = startIdleTimer(message);
  try {
    for await (const chunk of message) {
      clearTimeout(idleTimer);
      idleTimer = startIdleTimer(message);
      parser.feed(String(chunk));
      for (const event of events.splice(0)) {
        if (event.event === "problem") throw errorFromProblem(event.data as Problem);
        yield event;
      }
    }
  } catch (error) {
    if (signal?.aborted === true) return;
    if (error instanceof DavitError) throw error;
    throw new NoAnswerError("unavailable", `lost the connection to the coordinator: ${reasonOf(error)}`, {
      hint: "changes that have started continue",
      cause: error,
    });
  } finally {
    clearTimeout(idleTimer);
    message.destroy();
  }
}

function startIdleTimer(message: IncomingMessage): ReturnType<typeof setTimeout> {
  return setTimeout(
    () => message.destroy(new Error(`no data received for ${IDLE_TIMEOUT_MS / 1_000} s`)),
    IDLE_TIMEOUT_MS,
  );
}
