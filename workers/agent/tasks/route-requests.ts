// Sends a request of their route to the tasks of an update, and keeps the last answer of each. Every request may write
// to a log or raise an alert, so the intervals grow.

import { deepEqual } from "#core/base/canonical.ts";
import { reasonOf } from "#core/base/errors.ts";
import {
  describeStatus,
  isGoodAnswer,
  ROUTE_ANSWER_WAIT_MS,
  SERVER_ERROR_STATUS,
} from "#core/facts/services/served-ports.ts";
import { DEFAULT_PROGRESS_DEADLINE_MS } from "#core/model/services/update-policy.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { RouteAnswer, RouteTarget } from "../plan/base/types.ts";

const MIN_INTERVAL_MS = { new: 100, excused: 100, front: 250, old: 5_000 } as const;
/** Held requests wait for a program that is starting, and so for the next request. */
const STARTING_INTERVAL_MS = 1_000;
const MAX_INTERVAL_MS = 60_000;

type Answer = Omit<RouteAnswer, "ageMs" | "unchangedMs">;

/** Sends one request, and never rejects. */
export type SendRouteRequest = (target: RouteTarget, timeoutMs: number) => Promise<Answer>;

type Series = {
  readonly target: RouteTarget;
  readonly startedAtMs: number;
  changedAtMs?: number;
  timer?: Timer;
  last?: RouteAnswer;
};

export class RouteRequests {
  readonly #send: SendRouteRequest;
  readonly #clock: Clock;
  readonly #onAnswer: () => void;
  readonly #seriesByKey = new Map<string, Series>();

  constructor(send: SendRouteRequest, clock: Clock, onAnswer: () => void) {
    this.#send = send;
    this.#clock = clock;
    this.#onAnswer = onAnswer;
  }

  answerOf(target: RouteTarget): RouteAnswer | undefined {
    const series = this.#seriesByKey.get(keyOf(target));
    return deepEqual(series?.target, target) ? series?.last : undefined;
  }

  /** Asks these targets and no others. A target that has changed starts over. */
  sync(targets: readonly RouteTarget[]): void {
    for (const [id, series] of this.#seriesByKey) {
      if (targets.some((target) => deepEqual(target, series.target))) continue;
      series.timer?.cancel();
      this.#seriesByKey.delete(id);
    }
    for (const target of targets) {
      if (this.#seriesByKey.has(keyOf(target))) continue;
      const series: Series = { target, startedAtMs: this.#clock.bootMs() };
      this.#seriesByKey.set(keyOf(target), series);
      void this.#ask(series);
    }
  }

  async #ask(series: Series): Promise<void> {
    const { target, startedAtMs } = series;
    const leftMs = startedAtMs + ROUTE_ANSWER_WAIT_MS - this.#clock.bootMs();
    const timeoutMs = leftMs > 0 ? Math.max(leftMs, ROUTE_ANSWER_WAIT_MS / 2) : ROUTE_ANSWER_WAIT_MS;
    const answer = await this.#send(target, timeoutMs);
    if (this.#seriesByKey.get(keyOf(target)) !== series) return;
    const nowMs = this.#clock.bootMs();
    if (series.last?.status !== answer.status) series.changedAtMs = nowMs;
    series.last = { ...answer, ageMs: nowMs - startedAtMs, unchangedMs: nowMs - (series.changedAtMs ?? nowMs) };
    series.timer = this.#clock.after(intervalMsAfter(target, series.last), () => void this.#ask(series));
    this.#onAnswer();
  }
}

function keyOf({ containerId, request: { role, address } }: RouteTarget): string {
  return role === "front" ? `${containerId} ${address}` : containerId;
}

function intervalMsAfter({ request: { role } }: RouteTarget, { status, ageMs, unchangedMs }: RouteAnswer): number {
  const isStarting = status !== SERVER_ERROR_STATUS && !isGoodAnswer(status) && ageMs < DEFAULT_PROGRESS_DEADLINE_MS;
  const grownMs = Math.min(Math.round(ageMs / 4), isStarting ? STARTING_INTERVAL_MS : MAX_INTERVAL_MS);
  const countedMs = { new: ageMs, front: unchangedMs, excused: Infinity, old: Infinity }[role];
  const untilLimitMs = countedMs < ROUTE_ANSWER_WAIT_MS ? ROUTE_ANSWER_WAIT_MS - countedMs : Infinity;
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
    return { status, text: describeStatus(status) };
  } catch (error) {
    const isTimeout = error instanceof Error && error.name === "TimeoutError";
    return { status: 0, text: isTimeout ? "no answer" : `no answer (${reasonOf(error).slice(0, 100)})` };
  } finally {
    finished.abort();
  }
};
