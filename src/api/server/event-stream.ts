// Writes server-sent events, with keep-alive comments for idle streams. If too many bytes are buffered for a slow
// client, the connection is closed, and the client can resume from its last event.

import type { DavitError } from "#core/base/errors.ts";
import type { Actor } from "./context.ts";
import type { ApiDependencies } from "./dependencies.ts";
import { asDavitError, problemOf } from "./errors.ts";

/** Buffer limit of one stream: a few thousand events. A client that falls further behind is disconnected. */
const MAX_BUFFERED_BYTES = 1024 * 1024;
/** A stream may always buffer this much, even if the caller's streams together exceed their limit. */
const GUARANTEED_BUFFER_BYTES = 64 * 1024;
const KEEP_ALIVE_INTERVAL_MS = 15_000;

export type EventSink = {
  /** Sends one event. With an `id`, a client can resume after this event. */
  readonly send: (event: string, data: unknown, id?: number) => void;
  /** Whether the client is behind. A sender that can wait should then call `waitForClient`. */
  readonly isCongested: () => boolean;
  /** Resolves when the client has caught up or disconnected. */
  readonly waitForClient: () => Promise<void>;
  /** Aborts when the client disconnects or is disconnected. */
  readonly signal: AbortSignal;
};

/**
 * Returns an event stream that `run` writes to. The stream ends when `run` resolves, or when the caller's token becomes
 * invalid. An error from `run`, or the reason why the token is invalid, is sent as a `problem` event.
 */
export function eventStream(
  deps: ApiDependencies,
  actor: Actor,
  run: (sink: EventSink) => Promise<void>,
  maxBufferedBytes: number = MAX_BUFFERED_BYTES,
): Response {
  let endWithError = (_reason: DavitError): void => undefined;
  let bufferedBytes = (): number => 0;
  const release = deps.streams.open(actor, {
    end: (reason) => endWithError(reason),
    bufferedBytes: () => bufferedBytes(),
  });
  const abortController = new AbortController();
  const readEvents = new EventTarget();
  let keepAliveTimer: ReturnType<typeof setInterval> | undefined;
  const cleanUp = (): void => {
    clearInterval(keepAliveTimer);
    release();
    abortController.abort();
  };
  const body = new ReadableStream<Uint8Array>(
    {
      start(controller) {
        bufferedBytes = () => maxBufferedBytes - (controller.desiredSize ?? 0);
        const write = (text: string): void => {
          if (abortController.signal.aborted) return;
          controller.enqueue(Buffer.from(text));
          const isOverCallerLimit = bufferedBytes() > GUARANTEED_BUFFER_BYTES && deps.streams.isOverBufferLimit(actor);
          if (bufferedBytes() <= maxBufferedBytes && !isOverCallerLimit) return;
          cleanUp();
          controller.error(new Error("the client reads too slowly"));
        };
        keepAliveTimer = setInterval(() => write(": alive\n\n"), deps.options.keepAliveMs ?? KEEP_ALIVE_INTERVAL_MS);
        write(": open\n\n");
        const sink = createSink(write, bufferedBytes, readEvents, abortController.signal);
        const close = (): void => {
          if (abortController.signal.aborted) return;
          cleanUp();
          controller.close();
        };
        endWithError = (reason) => {
          sink.send("problem", problemOf(reason));
          close();
        };
        void run(sink)
          .catch((error: unknown) => sink.send("problem", problemOf(asDavitError(error, deps.options.log))))
          .then(close);
      },
      pull: () => void readEvents.dispatchEvent(new Event("read")),
      cancel: cleanUp,
    },
    new ByteLengthQueuingStrategy({ highWaterMark: maxBufferedBytes }),
  );
  return new Response(body, {
    headers: { "content-type": "text/event-stream", "cache-control": "no-store", "x-accel-buffering": "no" },
  });
}

/** `readEvents` emits an event each time that the client has read from the stream. */
function createSink(
  write: (text: string) => void,
  bufferedBytes: () => number,
  readEvents: EventTarget,
  signal: AbortSignal,
): EventSink {
  const isCongested = (): boolean => !signal.aborted && bufferedBytes() > GUARANTEED_BUFFER_BYTES / 2;
  let nextRead: PromiseWithResolvers<void> | undefined;
  const wake = (): void => {
    nextRead?.resolve();
    nextRead = undefined;
  };
  readEvents.addEventListener("read", wake);
  signal.addEventListener("abort", wake);
  return {
    send: (event, data, id) =>
      write(`${id === undefined ? "" : `id: ${id}\n`}event: ${event}\ndata: ${JSON.stringify(data)}\n\n`),
    isCongested,
    async waitForClient() {
      while (isCongested()) await (nextRead ??= Promise.withResolvers()).promise;
    },
    signal,
  };
}

/** Resolves when the signal aborts. */
export function waitForAbort(signal: AbortSignal): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  return new Promise((resolve) => signal.addEventListener("abort", () => resolve(), { once: true }));
}
