// Records what a task answers at its routes while a service behind it is updated. The answers do not decide the task's
// own readiness. Has no side effects.

import { deepEqual } from "#core/base/canonical.ts";
import { ROUTE_ANSWER_WAIT_MS, SERVER_ERROR_STATUS } from "#core/facts/services/served-ports.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { FrontAnswer } from "#core/model/records.ts";
import type { ObservedContainer, PlanInput, RouteTarget, TaskRun } from "../base/types.ts";

/** Returns the requests to send, and the run with their last answers. */
export function planFrontRequests(
  { routeAnswerOf }: Pick<PlanInput, "routeAnswerOf">,
  { frontRequests, address }: TaskAssignment,
  run: TaskRun,
  { id: containerId }: ObservedContainer,
): { readonly run: TaskRun; readonly frontTargets: readonly RouteTarget[] } {
  const { frontReply: known, ...status } = run.status;
  if (frontRequests === undefined) return { run: known === undefined ? run : { ...run, status }, frontTargets: [] };
  const { id, requests } = frontRequests;
  const frontTargets = requests.map((request) => ({ containerId, address, request, questionId: id }));
  const answers = frontTargets.flatMap((target): readonly FrontAnswer[] => {
    const answer = routeAnswerOf(target);
    if (answer === undefined) return [];
    const isLasting = answer.status === SERVER_ERROR_STATUS && answer.unchangedMs >= ROUTE_ANSWER_WAIT_MS;
    return [{ address: target.request.address, status: answer.status, ...(isLasting && { isLasting }) }];
  });
  const frontReply = answers.length === 0 ? undefined : { id, answers };
  if (deepEqual(known, frontReply)) return { run, frontTargets };
  return { run: { ...run, status: { ...status, ...(frontReply && { frontReply }) } }, frontTargets };
}
