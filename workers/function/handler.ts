// Calls a serverless function's `fetch` handler for one request. If the handler throws, times out or does not return a
// Response, the client gets an error status without details, and the details are logged.

import type { CallContext, Handlers } from "./bundle.ts";
import { isRead, withClientUrl } from "./client-request.ts";
import { startTimeout, Upload } from "./upload.ts";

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
/** Watching a body arrive makes a small request three times slower. Any connection delivers this much in seconds. */
const SMALL_BODY_BYTES = 16 * 1_024;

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

/** Undefined means that the request was upgraded to a WebSocket. */
export type Answer = Response | undefined;

/**
 * Creates the request handler. It never throws or rejects. A response that is ready at once needs neither a promise nor
 * a timer, which would cost more than a small handler does.
 */
export function createHandler(input: HandlerInput): (request: Request, env: object) => Answer | Promise<Answer> {
  const { handlers, maxBodyBytes } = input;
  return (request, env) => {
    if (handlers.fetch === undefined) return new Response("The function has no fetch handler.\n", { status: 501 });
    const bodyBytes = declaredBodyBytes(request);
    if ((bodyBytes ?? 0) > maxBodyBytes) return fail(input, request, bodyFailure(maxBodyBytes));
    const upload = (bodyBytes ?? Infinity) > SMALL_BODY_BYTES ? new Upload(maxBodyBytes) : undefined;
    let result: unknown;
    try {
      result = callFetch(input, withClientUrl(request, upload && countBody(request, upload)), env);
    } catch (error) {
      result = Promise.reject(error);
    }
    if (result instanceof Promise && Bun.peek.status(result) === "fulfilled") result = Bun.peek(result);
    return result instanceof Response ? result : awaitAnswer(input, request, result, upload);
  };
}

/** Returns undefined if the length is unknown. */
function declaredBodyBytes(request: Request): number | undefined {
  if (isRead(request) && request.body === null) return 0;
  return request.headers.has("transfer-encoding") ? undefined : Number(request.headers.get("content-length"));
}

async function awaitAnswer(
  input: HandlerInput,
  request: Request,
  pending: unknown,
  upload: Upload | undefined,
): Promise<Answer> {
  const { handlers, timeoutMs, maxBodyBytes } = input;
  const { promise, resolve, reject } = Promise.withResolvers();
  const cancelTimeout = startTimeout(input, upload, () => resolve(TIMED_OUT));
  Promise.resolve(pending).then(resolve, reject);
  try {
    const result = await promise;
    if (upload?.isTooLarge === true) return fail(input, request, bodyFailure(maxBodyBytes));
    if (result instanceof Response) return result;
    if (result === undefined && handlers.websocket !== undefined && request.headers.has("upgrade")) return undefined;
    if (result === TIMED_OUT) return fail(input, request, timeoutFailure("fetch", timeoutMs));
    const type = result === null ? "null" : typeof result;
    return fail(input, request, handlerFailure(`fetch must return a Response, not ${type}`));
  } catch (error) {
    return upload?.isTooLarge === true
      ? fail(input, request, bodyFailure(maxBodyBytes))
      : fail(input, request, handlerFailure("fetch failed"), error);
  } finally {
    cancelTimeout();
  }
}

function fail(input: HandlerInput, request: Request, failure: RequestFailure, ...errors: readonly unknown[]): Response {
  input.logError(describeFailure(request.method, request.url, failure), ...errors);
  return new Response(failure.body, { status: failure.status });
}

/** Calls `fetch`. If it throws, the program's `error` handler may answer instead. */
function callFetch({ handlers, background }: HandlerInput, request: Request, env: object): unknown {
  if (handlers.error === undefined) return handlers.fetch?.(request, env, background.context);
  const result = Promise.try(() => handlers.fetch?.(request, env, background.context));
  if (Bun.peek.status(result) === "fulfilled") return result;
  return result.catch(async (error: unknown) => (await handlers.error?.(error)) ?? Promise.reject(error));
}

/** Returns the request's body as a stream that fails beyond the limit. */
function countBody({ body }: Request, upload: Upload): ReadableStream | undefined {
  const counter = new TransformStream<Uint8Array, Uint8Array>({
    transform(chunk, controller) {
      if (!upload.add(chunk.length)) throw new RangeError(bodyFailure(upload.maxBytes).reason);
      controller.enqueue(chunk);
    },
  });
  return body?.pipeThrough(counter);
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
