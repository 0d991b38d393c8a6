// Decides what a task's answer to a request of its route means. A new task is not ready before it answers as the old
// one did. Status 500 comes from broken code, whereas other errors may be an upgrade page, which a user must be able to
// open. The coordinator then keeps the update from succeeding. Has no side effects.

import { isGoodAnswer, ROUTE_ANSWER_WAIT_MS, SERVER_ERROR_STATUS } from "#core/facts/services/served-ports.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { ObservedContainer, PlanInput, RouteAnswer, RouteTarget, TaskRun } from "../base/types.ts";
import type { Readiness } from "./ports.ts";

type AnswerPlan = { readonly run: TaskRun; readonly routeTarget?: RouteTarget; readonly answer?: RouteAnswer };

/** Records the last answer, and returns the request to send. */
export function planRouteRequest(
  { routeAnswerOf }: Pick<PlanInput, "routeAnswerOf">,
  { routeRequest: request, address }: TaskAssignment,
  run: TaskRun,
  { id: containerId }: ObservedContainer,
): AnswerPlan {
  const { routeAnswer: known, ...status } = run.status;
  if (request === undefined) return { run: known === undefined ? run : { ...run, status } };
  const routeTarget = { containerId, address, request };
  const answer = routeAnswerOf(routeTarget);
  if (answer === undefined) return { run, routeTarget };
  const next = answer.status === known ? run : { ...run, status: { ...status, routeAnswer: answer.status } };
  return { run: next, routeTarget, answer };
}

/** Continues from `byPorts`, the readiness apart from the route. A task is asked only once that is healthy. */
export function planRouteAnswer(
  input: Pick<PlanInput, "routeAnswerOf">,
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
  byPorts: Readiness,
): Omit<AnswerPlan, "answer"> & { readonly readiness: Readiness } {
  const { routeRequest: request } = assignment;
  const isJudged = request !== undefined && request.role !== "old";
  if (isJudged && (byPorts.kind !== "healthy" || run.status.healthy === true || container.engineHealth !== undefined))
    return { run, readiness: byPorts };
  const { answer, ...plan } = planRouteRequest(input, assignment, run, container);
  if (!isJudged) return { ...plan, readiness: byPorts };
  if (answer !== undefined && isGoodAnswer(answer.status)) return { run: plan.run, readiness: byPorts };
  const subject = `GET ${request.address}`;
  if (answer === undefined || answer.ageMs < ROUTE_ANSWER_WAIT_MS || request.role === "excused") {
    const reason = `waits until it answers ${subject} as the old task does${answer === undefined ? "" : `: ${answer.text}`}`;
    return { ...plan, readiness: { kind: "pending", reason } };
  }
  const reason = `${subject} still gave ${answer.text} after ${ROUTE_ANSWER_WAIT_MS / 1_000} s, unlike on the old task`;
  if (answer.status === SERVER_ERROR_STATUS || run.status.healthy === false)
    return { ...plan, readiness: { kind: "notServing", reason } };
  return { run: plan.run, readiness: byPorts };
}
