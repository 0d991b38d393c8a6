// Writes server-sent events, with keep-alive comments for idle streams. If too many bytes are buffered for a slow
// client, the connection is closed, and the client can resume from its last event.

import type { DavitError } from "../core/model/errors.ts";
import type { Actor } from "./context.ts";
import { asDavitError, problemOf } from "./errors.ts";
import type { Parts } from "./parts.ts";

/** Buffer limit of one stream: a few thousand events. A client that falls further behind is disconnected. */
const MAX_WAITING_BYTES = 1024 * 1024;
/** A stream may always buffer this much, even if the caller's streams together exceed their limit. */
const FREE_WAITING_BYTES = 64 * 1024;
const KEEP_ALIVE_MS = 15_000;

export type EventSink = {
  /** Sends one event. With an `id`, a client can resume after this event. */
  readonly send: (event: string, data: unknown, id?: number) => void;
  /** Aborts when the client disconnects or is disconnected. */
  readonly signal: AbortSignal;
};

/**
 * Returns an event stream that `run` writes to. The stream ends when `run` resolves, or when the caller's token becomes
 * invalid. An error from `run`, or the reason why the token is invalid, is sent as a `problem` event.
 */
export function eventStream(
  parts: Parts,
  actor: Actor,
  run: (sink: EventSink) => Promise<void>,
  maxWaitingBytes: number = MAX_WAITING_BYTES,
): Response {
  let end = (_why: DavitError): void => undefined;
  let waitingBytes = (): number => 0;
  const release = parts.streams.open(actor, { end: (why) => end(why), waitingBytes: () => waitingBytes() });
  const gone = new AbortController();
  const encoder = new TextEncoder();
  let keepAlive: ReturnType<typeof setInterval> | undefined;
  const finish = (): void => {
    clearInterval(keepAlive);
    release();
    gone.abort();
  };
  const body = new ReadableStream<Uint8Array>(
    {
      start(controller) {
        waitingBytes = () => maxWaitingBytes - (controller.desiredSize ?? 0);
        const write = (text: string): void => {
          if (gone.signal.aborted) return;
          controller.enqueue(encoder.encode(text));
          const isBehind = waitingBytes() > FREE_WAITING_BYTES && parts.streams.isTooMuchWaiting(actor);
          if (waitingBytes() <= maxWaitingBytes && !isBehind) return;
          finish();
          controller.error(new Error("the reader does not keep up"));
        };
        keepAlive = setInterval(() => write(": alive\n\n"), parts.options.keepAliveMs ?? KEEP_ALIVE_MS);
        write(": open\n\n");
        const sink: EventSink = {
          send: (event, data, id) =>
            write(`${id === undefined ? "" : `id: ${id}\n`}event: ${event}\ndata: ${JSON.stringify(data)}\n\n`),
          signal: gone.signal,
        };
        const close = (): void => {
          if (gone.signal.aborted) return;
          finish();
          controller.close();
        };
        end = (why) => {
          sink.send("problem", problemOf(why));
          close();
        };
        void run(sink)
          .catch((error: unknown) => sink.send("problem", problemOf(asDavitError(error, parts.options.log))))
          .then(close);
      },
      cancel: finish,
    },
    new ByteLengthQueuingStrategy({ highWaterMark: maxWaitingBytes }),
  );
  return new Response(body, {
    headers: { "content-type": "text/event-stream", "cache-control": "no-store", "x-accel-buffering": "no" },
  });
}

/** Resolves when the signal aborts. */
export function aborted(signal: AbortSignal): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  return new Promise((resolve) => signal.addEventListener("abort", () => resolve(), { once: true }));
}
