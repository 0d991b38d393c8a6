// Tells which routes of a stack stand in front of a changed service, what their tasks are asked, and what they have
// answered. Such a route is asked while the update begins, and again when it has ended. Pure.

import { compareText } from "../../base/compare.ts";
import type { ServiceId } from "../../base/ids.ts";
import type { FrontAnswer, FrontQuestion, Service } from "../../model/records.ts";
import type { FrontRoute, Rollout } from "../../model/services/rollout.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { servicesOfStack } from "../cluster/deployments.ts";
import { specOf } from "../services/current-version.ts";
import { awaitsFronts, currentRolloutOf, isPaused } from "../services/rollouts.ts";
import { addressOfRoute, describeStatus, publicRoutesOf } from "../services/served-ports.ts";

/** Of each service, the routes with the shortest paths. Every request may write to a log. */
export const MAX_FRONT_ROUTES = 10;

/** Returns the routes of other services that can reach this one, directly or through further services of its stack. */
export function frontRoutesOf(state: State, service: Service): readonly FrontRoute[] {
  if (service.stack === undefined) return [];
  const others = new Set(servicesOfStack(state, service.stack).filter(({ id }) => id !== service.id));
  const networksOf = (one: Service): readonly string[] =>
    specOf(state, one).template.networks.map(({ network }) => network);
  const reaching = [service];
  for (const called of reaching)
    for (const other of others)
      if (networksOf(other).some((name) => networksOf(called).includes(name)) && others.delete(other))
        reaching.push(other);
  return reaching
    .slice(1)
    .sort((a, b) => compareText(a.name, b.name))
    .flatMap((front) =>
      askableAddresses(front, specOf(state, front)).map((address) => ({ serviceId: front.id, address })),
    );
}

/** A request would wake a service that sleeps, and one in maintenance is not meant to answer. */
export function askableAddresses(front: Service, spec: ServiceSpec): readonly string[] {
  const { container } = spec.template;
  const isAway = (front.stopped ?? front.maintenance) === true || (front.idleReplicas ?? front.leaving) !== undefined;
  if (isAway || container.networkMode !== undefined) return [];
  return publicRoutesOf(spec).slice(0, MAX_FRONT_ROUTES).map(addressOfRoute);
}

/** Returns the routes for which the update needs an answer now. */
export function openRoutesOf(rollout: Rollout | undefined): readonly FrontRoute[] {
  if (rollout?.fronts === undefined || isPaused(rollout)) return [];
  const { routes, askedAgainAtMs } = rollout.fronts;
  return routes.filter(({ hasWorked }) => hasWorked !== true || askedAgainAtMs !== undefined);
}

/**
 * Returns what the updates of its stack want to know from a service. The ID changes whenever an earlier answer would
 * be outdated: when one of them has ended, and when the last service of the stack has stopped starting.
 */
export function frontQuestionOf(state: State, frontId: ServiceId): FrontQuestion | undefined {
  const front = state.service.get(frontId);
  const askers = rolloutsOf(state, front?.stack)
    .map((rollout) => ({ rollout, routes: openRoutesOf(rollout).filter(({ serviceId }) => serviceId === frontId) }))
    .filter(({ routes }) => routes.length > 0);
  if (askers.length === 0) return undefined;
  const marks = askers.map(
    ({ rollout }) => `${rollout.id}@${rollout.fronts?.askedAgainAtMs ?? `v${rollout.toVersion}`}`,
  );
  const isEarly = askers.some(({ rollout }) => awaitsFronts(rollout)) && isStackChanging(state, front?.stack);
  const addresses = new Set(askers.flatMap(({ routes }) => routes.map(({ address }) => address)));
  return { id: `${marks.sort().join(" ")}${isEarly ? " early" : ""}`, addresses: [...addresses].sort() };
}

/** Whether a service of the stack is replacing or starting tasks, so that errors at the front may pass. */
export function isStackChanging(state: State, stack: string | undefined): boolean {
  return rolloutsOf(state, stack).some(
    (rollout) =>
      rollout.isBlocked !== true &&
      (rollout.state === "rolling_back" ||
        // A first version that keeps failing stays in this state.
        (rollout.state === "updating" && (rollout.fromVersion !== undefined || rollout.failedTaskIds.length === 0))),
  );
}

function rolloutsOf(state: State, stack: string | undefined): readonly Rollout[] {
  return stack === undefined ? [] : servicesOfStack(state, stack).flatMap((one) => currentRolloutOf(state, one) ?? []);
}

/** Returns what the tasks of the route's service have answered to the present question. */
export function frontAnswersOf(state: State, { serviceId, address }: FrontRoute): readonly FrontAnswer[] {
  const id = frontQuestionOf(state, serviceId)?.id;
  return [...state.task.values()]
    .filter((task) => task.serviceId === serviceId && task.desired === "running" && task.frontQuestion !== undefined)
    .flatMap((task) => {
      const { state: taskState, frontReply } = state.taskStatus.get(task.id) ?? {};
      return taskState === "running" && frontReply !== undefined && frontReply.id === id ? frontReply.answers : [];
    })
    .filter((answer) => answer.address === address);
}

/** Returns a text such as "GET shop.test/ gives status 502". */
export function describeFront(state: State, route: FrontRoute): string {
  const [answer] = frontAnswersOf(state, route);
  const front = state.service.get(route.serviceId)?.name ?? "a removed service";
  return `GET ${route.address} at ${front} ${answer === undefined ? "has not answered yet" : `gives ${describeStatus(answer.status)}`}`;
}
