// Sends a request of their route to the tasks of an update, and keeps the last answer of each. Every request may write
// to a log or raise an alert, so the intervals grow.

import { deepEqual } from "#core/base/canonical.ts";
import { reasonOf } from "#core/base/errors.ts";
import { isGoodAnswer, SERVER_ERROR_STATUS } from "#core/facts/services/served-ports.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { RouteAnswer, RouteTarget } from "../plan/base/types.ts";
import { ROUTE_ANSWER_WAIT_MS } from "../plan/readiness/route-answer.ts";

const MIN_INTERVAL_MS = { new: 100, excused: 1_000, old: 5_000 } as const;
/** Held requests wait for a program that is starting, and so for the next request. */
const STARTING_INTERVAL_MS = 1_000;
const MAX_INTERVAL_MS = 60_000;

type Answer = Omit<RouteAnswer, "ageMs">;

/** Sends one request, and never rejects. */
export type SendRouteRequest = (target: RouteTarget, timeoutMs: number) => Promise<Answer>;

type Series = { readonly target: RouteTarget; readonly startedAtMs: number; timer?: Timer; last?: RouteAnswer };

export class RouteRequests {
  readonly #send: SendRouteRequest;
  readonly #clock: Clock;
  readonly #onAnswer: () => void;
  readonly #seriesByContainer = new Map<string, Series>();

  constructor(send: SendRouteRequest, clock: Clock, onAnswer: () => void) {
    this.#send = send;
    this.#clock = clock;
    this.#onAnswer = onAnswer;
  }

  answerOf(target: RouteTarget): RouteAnswer | undefined {
    const series = this.#seriesByContainer.get(target.containerId);
    return deepEqual(series?.target, target) ? series?.last : undefined;
  }

  /** Asks these targets and no others. A target that has changed starts over. */
  sync(targets: readonly RouteTarget[]): void {
    for (const [id, series] of this.#seriesByContainer) {
      if (targets.some((target) => deepEqual(target, series.target))) continue;
      series.timer?.cancel();
      this.#seriesByContainer.delete(id);
    }
    for (const target of targets) {
      if (this.#seriesByContainer.has(target.containerId)) continue;
      const series: Series = { target, startedAtMs: this.#clock.bootMs() };
      this.#seriesByContainer.set(target.containerId, series);
      void this.#ask(series);
    }
  }

  async #ask(series: Series): Promise<void> {
    const { target, startedAtMs } = series;
    const leftMs = startedAtMs + ROUTE_ANSWER_WAIT_MS - this.#clock.bootMs();
    const answer = await this.#send(target, Math.max(leftMs, ROUTE_ANSWER_WAIT_MS / 2));
    if (this.#seriesByContainer.get(target.containerId) !== series) return;
    series.last = { ...answer, ageMs: this.#clock.bootMs() - startedAtMs };
    series.timer = this.#clock.after(intervalMsAfter(target, series.last), () => void this.#ask(series));
    this.#onAnswer();
  }
}

function intervalMsAfter({ request: { role } }: RouteTarget, { status, ageMs }: RouteAnswer): number {
  const isStarting = status !== SERVER_ERROR_STATUS && !isGoodAnswer(status) && ageMs < ROUTE_ANSWER_WAIT_MS;
  const grownMs = Math.min(Math.round(ageMs / 4), isStarting ? STARTING_INTERVAL_MS : MAX_INTERVAL_MS);
  const untilLimitMs = role === "new" && ageMs < ROUTE_ANSWER_WAIT_MS ? ROUTE_ANSWER_WAIT_MS - ageMs : Infinity;
  return Math.max(MIN_INTERVAL_MS[role], Math.min(grownMs, untilLimitMs));
}

/** Follows no redirect, and reads only the status. */
export const sendRouteRequest: SendRouteRequest = async ({ address, request }, timeoutMs) => {
  const finished = new AbortController();
  try {
    const { status } = await fetch(`http://${address}:${request.port}${request.path}`, {
      redirect: "manual",
      signal: AbortSignal.any([AbortSignal.timeout(timeoutMs), finished.signal]),
      headers: request.headers,
      decompress: false,
      keepalive: false,
    });
    return { status, text: `status ${status}` };
  } catch (error) {
    const isTimeout = error instanceof Error && error.name === "TimeoutError";
    return { status: 0, text: isTimeout ? "no answer" : `no answer (${reasonOf(error).slice(0, 100)})` };
  } finally {
    finished.abort();
  }
};
