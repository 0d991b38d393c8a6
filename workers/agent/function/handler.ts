// Calls a serverless function's `fetch` handler for one request. If the handler throws, times out or does not return a
// Response, the client gets an error status without details, and the details are logged.

import type { CallContext, Handlers } from "./bundle.ts";
import { withClientUrl } from "./client-request.ts";

/** Writes a log line. */
export type LogError = (text: string, ...errors: readonly unknown[]) => void;

export type HandlerInput = {
  readonly handlers: Handlers;
  readonly background: BackgroundTasks;
  readonly timeoutMs: number;
  readonly logError: LogError;
  /** Calls `run` once after the delay. Returns a function that cancels the timer. */
  readonly setTimer: (delayMs: number, run: () => void) => () => void;
};

const TIMED_OUT = Symbol("timed out");

/**
 * Creates the request handler. The handler never rejects. It resolves with undefined if the request was upgraded to a
 * WebSocket.
 */
export function createHandler(input: HandlerInput): (request: Request, env: object) => Promise<Response | undefined> {
  const { handlers, background, timeoutMs, logError } = input;
  return async (request, env) => {
    if (handlers.fetch === undefined) return new Response("The function has no fetch handler.\n", { status: 501 });
    const { method, url, headers } = request;
    const mayUpgrade = handlers.websocket !== undefined && headers.has("upgrade");
    // omit the query, which may contain secrets
    const describeRequest = (): string => `${method} ${URL.parse(url, "http://function")?.pathname ?? ""}`;
    try {
      const result = await withTimeout(input, handlers.fetch(withClientUrl(request), env, background.context));
      if (result instanceof Response) return result;
      if (result === undefined && mayUpgrade) return undefined;
      if (result === TIMED_OUT) {
        logError(`${describeRequest()}: 504, fetch did not answer within ${timeoutMs / 1_000} s`);
        return new Response("The function did not answer in time.\n", { status: 504 });
      }
      logError(
        `${describeRequest()}: 500, fetch must return a Response, not ${result === null ? "null" : typeof result}`,
      );
    } catch (error) {
      logError(`${describeRequest()}: 500, fetch failed`, error);
    }
    return new Response("The function failed.\n", { status: 500 });
  };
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

  constructor(logError: LogError) {
    this.context = {
      waitUntil: (promise) => {
        const pending = Promise.resolve(promise)
          .catch((error: unknown) => {
            this.#hasFailed = true;
            logError("work passed to waitUntil failed", error);
          })
          .finally(() => this.#pending.delete(pending));
        this.#pending.add(pending);
      },
      // This method of the Cloudflare Workers API passes the request to the origin server after an exception. A davit
      // function has no origin server, so the method does nothing.
      passThroughOnException: () => undefined,
    };
  }

  /** Waits for all pending promises. Returns false if any of them failed. */
  async finish(): Promise<boolean> {
    while (this.#pending.size > 0) await Promise.all(this.#pending);
    return !this.#hasFailed;
  }
}
