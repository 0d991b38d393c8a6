// Parses server-sent events from a response body (https://html.spec.whatwg.org/multipage/server-sent-events.html).
// Supports only the fields that the API uses: event, data and id. Keep-alive comments are dropped.

import type { IncomingMessage } from "node:http";
import type { Problem } from "#contract/base/problem.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { NoAnswerError, errorFromProblem } from "./response-errors.ts";

export type ServerEvent = { readonly event: string; readonly data: unknown; readonly id?: string };

/** Idle timeout of a stream: three keep-alive intervals without data. */
const IDLE_TIMEOUT_MS = 45_000;
/** Size limit for one event, which may hold the progress of a thousand tasks. */
const MAX_EVENT_CHARS = 32 * 1024 * 1024;

/** Buffers text and returns complete events. Does no I/O. */
export class EventParser {
  #buffer = "";

  push(text: string): ServerEvent[] {
    this.#buffer += text;
    if (this.#buffer.length > MAX_EVENT_CHARS)
      throw new DavitError("too_large", "cannot read the events: one of them is too large");
    const blocks = this.#buffer.split("\n\n");
    this.#buffer = blocks.pop() ?? "";
    return blocks.flatMap(parseBlock);
  }
}

function parseBlock(block: string): ServerEvent[] {
  let event = "message";
  let id: string | undefined;
  const data: string[] = [];
  for (const line of block.split("\n")) {
    if (line.startsWith("event: ")) event = line.slice(7);
    else if (line.startsWith("data: ")) data.push(line.slice(6));
    else if (line.startsWith("id: ")) id = line.slice(4);
  }
  if (data.length === 0) return [];
  return [{ event, data: JSON.parse(data.join("\n")) as unknown, ...(id === undefined ? {} : { id }) }];
}

/**
 * Yields the events of a response until the response ends. Returns without an error if `signal` aborts. Throws on a
 * `problem` event or a broken connection.
 */
export async function* readEvents(
  message: IncomingMessage,
  signal: AbortSignal | undefined,
): AsyncGenerator<ServerEvent> {
  const parser = new EventParser();
  message.setEncoding("utf8");
  let idleTimer = startIdleTimer(message);
  try {
    for await (const chunk of message) {
      clearTimeout(idleTimer);
      idleTimer = startIdleTimer(message);
      for (const event of parser.push(String(chunk))) {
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
