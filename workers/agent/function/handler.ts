// Calls a serverless function's `fetch` handler for one request. If the handler throws, times out or does not return a
// Response, the client gets an error status without details, and the details are logged.

import type { CallContext, Handlers } from "./bundle.ts";
import { withClientUrl } from "./client-request.ts";

/** Writes a log line. */
export type LogError = (text: string, ...errors: readonly unknown[]) => void;

export type RequestLimits = { readonly timeoutMs: number; readonly maxBodyBytes: number };

export type HandlerInput = RequestLimits & {
  readonly handlers: Handlers;
  readonly background: BackgroundTasks;
  readonly logError: LogError;
  /** Calls `run` once after the delay. Returns a function that cancels the timer. */
  readonly setTimer: (delayMs: number, run: () => void) => () => void;
};

/** The client gets `status` and `body`, and the log gets `reason`. */
export type RequestFailure = { readonly status: number; readonly body: string; readonly reason: string };

const TIMED_OUT = Symbol("timed out");

export function handlerFailure(reason: string): RequestFailure {
  return { status: 500, body: "The function failed.\n", reason };
}

export function timeoutFailure(handlerName: string, timeoutMs: number): RequestFailure {
  const reason = `${handlerName} did not answer within ${timeoutMs / 1_000} s`;
  return { status: 504, body: "The function did not answer in time.\n", reason };
}

export function bodyFailure(maxBodyBytes: number): RequestFailure {
  return {
    status: 413,
    body: `The request's body is larger than ${maxBodyBytes} bytes.\n`,
    reason: `the body is larger than ${maxBodyBytes} bytes. Raise the limit with --max-body or x-davit.function.max_body`,
  };
}

/** Returns the log line of a failed request. It omits the query, which may contain secrets. */
export function describeFailure(method: string, url: string, { status, reason }: RequestFailure): string {
  return `${method} ${URL.parse(url, "http://function")?.pathname ?? ""}: ${status}, ${reason}`;
}

/**
 * Creates the request handler. The handler never rejects. It resolves with undefined if the request was upgraded to a
 * WebSocket.
 */
export function createHandler(input: HandlerInput): (request: Request, env: object) => Promise<Response | undefined> {
  const { handlers, timeoutMs, maxBodyBytes, logError } = input;
  return async (request, env) => {
    if (handlers.fetch === undefined) return new Response("The function has no fetch handler.\n", { status: 501 });
    const { method, url, headers } = request;
    const mayUpgrade = handlers.websocket !== undefined && headers.has("upgrade");
    const fail = (failure: RequestFailure, ...errors: readonly unknown[]): Response => {
      logError(describeFailure(method, url, failure), ...errors);
      return new Response(failure.body, { status: failure.status });
    };
    if (Number(headers.get("content-length")) > maxBodyBytes) return fail(bodyFailure(maxBodyBytes));
    const body = headers.has("transfer-encoding") ? limitBody(request.body, maxBodyBytes) : undefined;
    try {
      const result = await withTimeout(input, callFetch(input, withClientUrl(request, body?.stream), env));
      if (body?.isTooLarge() === true) return fail(bodyFailure(maxBodyBytes));
      if (result instanceof Response) return result;
      if (result === undefined && mayUpgrade) return undefined;
      if (result === TIMED_OUT) return fail(timeoutFailure("fetch", timeoutMs));
      return fail(handlerFailure(`fetch must return a Response, not ${result === null ? "null" : typeof result}`));
    } catch (error) {
      return body?.isTooLarge() === true
        ? fail(bodyFailure(maxBodyBytes))
        : fail(handlerFailure("fetch failed"), error);
    }
  };
}

/** Calls `fetch`. If it throws, the program's `error` handler may answer instead. */
function callFetch({ handlers, background }: HandlerInput, request: Request, env: object): unknown {
  const call = (): unknown => handlers.fetch?.(request, env, background.context);
  if (handlers.error === undefined) return call();
  return Promise.try(call).catch(async (error: unknown) => (await handlers.error?.(error)) ?? Promise.reject(error));
}

/** Wraps a body of unknown length in a stream that fails at the limit. */
function limitBody(
  body: ReadableStream<Uint8Array> | null,
  maxBytes: number,
): { readonly stream: ReadableStream; readonly isTooLarge: () => boolean } | undefined {
  if (body === null) return undefined;
  let bytes = 0;
  const counter = new TransformStream<Uint8Array, Uint8Array>({
    transform(chunk, controller) {
      bytes += chunk.length;
      if (bytes > maxBytes) throw new RangeError(bodyFailure(maxBytes).reason);
      controller.enqueue(chunk);
    },
  });
  return { stream: body.pipeThrough(counter), isTooLarge: () => bytes > maxBytes };
}

function withTimeout({ setTimer, timeoutMs }: HandlerInput, result: unknown): unknown {
  if (result instanceof Response) return result;
  const timeout = Promise.withResolvers<typeof TIMED_OUT>();
  return Promise.race([result, timeout.promise]).finally(setTimer(timeoutMs, () => timeout.resolve(TIMED_OUT)));
}

/**
 * Tracks the promises that handlers pass to `waitUntil`. They keep running after the response, and the process waits
 * for them before it exits.
 */
export class BackgroundTasks {
  readonly context: CallContext;
  readonly #pending = new Set<Promise<unknown>>();
  #hasFailed = false;

  /** `onWork` is called for each promise. */
  constructor(logError: LogError, onWork: () => void = () => undefined) {
    this.context = {
      waitUntil: (promise) => {
        const pending = Promise.resolve(promise)
          .catch((error: unknown) => {
            this.#hasFailed = true;
            logError("work passed to waitUntil failed", error);
          })
          .finally(() => this.#pending.delete(pending));
        this.#pending.add(pending);
        onWork();
      },
      // This method of the Cloudflare Workers API passes the request to the origin server after an exception. A davit
      // function has no origin server, so the method does nothing.
      passThroughOnException: () => undefined,
    };
  }

  get pendingCount(): number {
    return this.#pending.size;
  }

  /** Waits for all pending promises. Returns false if any of them failed. */
  async finish(): Promise<boolean> {
    while (this.#pending.size > 0) await Promise.all(this.#pending);
    return !this.#hasFailed;
  }
}
