// Follows the answers of each route from minute to minute, to find routes whose healthy tasks answer nearly everything
// with a 5xx status. A minute counts only if the service ran unchanged throughout, because the ingress itself answers
// 503 for a service that is down, stopped or in maintenance. Pure.

import { currentVersion } from "../facts/services/current-version.ts";
import { isHealthy } from "../facts/services/tasks.ts";
import { routeKey } from "../model/network/ingress.ts";
import type { Service, Task } from "../model/records.ts";
import type { World } from "../model/world.ts";
import type { NodeSample } from "./usage-view.ts";

/** The share of errors at which a route begins to fail, and below which it works again. The gap prevents flapping. */
const ERROR_SHARE = { begin: 0.9, end: 0.5 };
/** Fewer errors may come from one visitor with one broken page. On a quiet route they add up over several minutes. */
const MIN_ERRORS = 10;
/** After this time without a request, nobody knows whether the route still fails. */
const FORGET_AFTER_MS = 3_600_000;
/** The first two readings of a node are only a second apart. */
const MIN_INTERVAL_MS = 30_000;
/** A slow node delays the end of a measurement by up to this time. */
const READING_DELAY_MS = 10_000;

type Answers = { readonly requests: number; readonly errors: number };
const NO_ANSWERS: Answers = { requests: 0, errors: 0 };

/** `requests` and `errors` are those of the latest minutes in which nearly all answers were errors. */
export type RouteErrors = Answers & {
  /** The service and its version, as `deploymentOf` names them. */
  readonly deployment: string;
  /** Since when each measurement has found the service running. */
  readonly sinceMs: number;
  readonly lastRequestAtMs: number;
  /** Whether this version has had a minute with mostly good answers. */
  readonly hasWorked: boolean;
};
export type ErrorsByRoute = ReadonlyMap<string, RouteErrors>;

/** Adds one measurement. `samples` must not repeat those of an earlier one. */
export function trackRouteErrors(
  previous: ErrorsByRoute,
  world: World,
  samples: readonly NodeSample[],
  nowMs: number,
): ErrorsByRoute {
  const { state } = world;
  const tasksByService = Map.groupBy(state.task.values(), ({ serviceId }) => serviceId);
  const next = new Map<string, RouteErrors>();
  for (const service of state.service.values()) {
    const tasks = tasksByService.get(service.id) ?? [];
    if (!isRunning(world, service, tasks)) continue;
    const crashTimes = tasks.flatMap(({ id }) => state.taskStatus.get(id)?.failureHistory?.atMs ?? []);
    const deployment = deploymentOf(service);
    for (const key of (currentVersion(state, service).spec.ingress ?? []).map(routeKey)) {
      const known = previous.get(key);
      const route =
        known?.deployment === deployment
          ? known
          : { ...NO_ANSWERS, deployment, sinceMs: nowMs, lastRequestAtMs: nowMs, hasWorked: false };
      const steadyMs = nowMs - Math.max(route.sinceMs - READING_DELAY_MS, service.updatedAtMs, ...crashTimes);
      next.set(key, withAnswers(route, answersWithin(steadyMs, samples, service, key), nowMs));
    }
  }
  return next;
}

/** Whether the route fails with the service's present version. A rollback or a restart ends that at once. */
export function isFailing({ deployment, errors }: RouteErrors, service: Service): boolean {
  return errors >= MIN_ERRORS && deployment === deploymentOf(service) && isOpen(service);
}

function deploymentOf({ id, version, forceUpdateCount }: Service): string {
  return `${id}/${version}/${forceUpdateCount}`;
}

function isOpen({ maintenance, stopped, mode }: Service): boolean {
  return maintenance !== true && stopped !== true && (mode.kind !== "replicated" || mode.replicas > 0);
}

function isRunning(world: World, service: Service, tasks: readonly Task[]): boolean {
  return isOpen(service) && (service.idleReplicas !== undefined || tasks.some((task) => isHealthy(world, task)));
}

/** Sums the samples that reach back `spanMs` at most. A counter that has decreased was reset, and is left out. */
function answersWithin(spanMs: number, samples: readonly NodeSample[], { id }: Service, key: string): Answers {
  return samples
    .filter((sample) => "after" in sample)
    .filter(({ before, after }) => after.bootMs - before.bootMs >= MIN_INTERVAL_MS)
    .filter(({ before, after }) => after.bootMs - before.bootMs <= spanMs)
    .map(({ before, after }) => {
      const [from, to] = [before, after].map(({ routes, services }) => routes?.[key] ?? services[id]);
      const increase = (name: keyof Answers): number => (to?.[name] ?? 0) - (from?.[name] ?? Infinity);
      return { requests: increase("requests"), errors: increase("errors") };
    })
    .filter(({ requests, errors }) => requests >= 0 && errors >= 0)
    .reduce(addAnswers, NO_ANSWERS);
}

function withAnswers(route: RouteErrors, answers: Answers, nowMs: number): RouteErrors {
  if (answers.requests === 0)
    return nowMs - route.lastRequestAtMs < FORGET_AFTER_MS ? route : { ...route, ...NO_ANSWERS };
  const share = answers.errors / answers.requests;
  const isBad = share >= (route.errors >= MIN_ERRORS ? ERROR_SHARE.end : ERROR_SHARE.begin);
  return {
    ...route,
    ...(isBad ? addAnswers(route, answers) : NO_ANSWERS),
    lastRequestAtMs: nowMs,
    hasWorked: route.hasWorked || (share < ERROR_SHARE.end && answers.requests >= MIN_ERRORS),
  };
}

function addAnswers(a: Answers, b: Answers): Answers {
  return { requests: a.requests + b.requests, errors: a.errors + b.errors };
}
