// Makes an update succeed only if the routes in front of its service work as before. The first request goes out beside
// the start of the first new task, and the second when the old tasks are gone, so neither delays the new version. Pure.

import { readinessPortsOf } from "../../assignments/readiness-ports.ts";
import { deepEqual } from "../../base/canonical.ts";
import type { ServiceId } from "../../base/ids.ts";
import { awaitsFronts, isInProgress, isPausedByFailure } from "../../facts/services/rollouts.ts";
import { isGoodAnswer, listensForConnections, ROUTE_ANSWER_WAIT_MS } from "../../facts/services/served-ports.ts";
import {
  askableAddresses,
  describeFront,
  frontAnswersOf,
  frontQuestionOf,
  frontRoutesOf,
  isStackChanging,
  openRoutesOf,
} from "../../facts/stacks/front-routes.ts";
import { supports } from "../../model/features.ts";
import type { FrontRoute, Rollout } from "../../model/services/rollout.ts";
import type { UpdatePolicy } from "../../model/services/update-policy.ts";
import type { PlanBuilder } from "../tasks/plan-builder.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot } from "../view/service-snapshot.ts";
import { failRollout, failureResponse, isProgressDeadlineExceeded, noProgressReason } from "./failures.ts";
import { waitsForOldTasks } from "./task-sets.ts";

/** One good answer is enough. More than one task is asked, because a single one may have a fault of its own. */
const MAX_ASKED_TASKS = 3;

/** For a rollout that begins. A route that an unfinished update has broken is still expected to work. */
export function frontsField(view: ClusterView, snapshot: ServiceSnapshot, started: Rollout): Pick<Rollout, "fronts"> {
  const { service, version, rollout: previous, tasks } = snapshot;
  const { spec, stable } = version;
  if (service.isRollback || stable || started.fromVersion === undefined) return {};
  if (readinessPortsOf(spec) === undefined || spec.update.failureAction === "continue") return {};
  const isUnfinished = previous !== undefined && (isInProgress(previous) || awaitsFronts(previous));
  const worked = isUnfinished ? (previous.fronts?.routes ?? []).filter(({ hasWorked }) => hasWorked) : [];
  const replacesServer = tasks.some((task) => task.isActive && !task.isCurrent && listensForConnections(task.status));
  if (!replacesServer && worked.length === 0) return {};
  const routes = frontRoutesOf(view.wholeState, service).map(
    (route) => worked.find(({ serviceId, address }) => deepEqual({ serviceId, address }, route)) ?? route,
  );
  return routes.length === 0 ? {} : { fronts: { routes } };
}

/** Asks the routes and judges their answers. Returns true if it added a step. */
export function planFronts(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  policy: UpdatePolicy,
): boolean {
  if (rollout.fronts === undefined) return false;
  const { view, steps } = builder;
  const stepCountBefore = steps.length;
  const next = withAnswers(view, snapshot, rollout, rollout.fronts);
  if (!deepEqual(next, rollout)) steps.push({ kind: "progress", rollout: next });
  else if (rollout.fronts.askedAgainAtMs !== undefined) failIfFrontFails(builder, snapshot, rollout, policy);
  if (steps.length === stepCountBefore)
    for (const id of new Set(openRoutesOf(rollout).map(({ serviceId }) => serviceId))) {
      const front = frontSnapshotOf(view, id);
      if (front !== undefined) planFrontQuestions(builder, front);
    }
  return steps.length > stepCountBefore;
}

/** Returns the rollout without the routes that need no further answer. */
function withAnswers(
  view: ClusterView,
  snapshot: ServiceSnapshot,
  { fronts: _fronts, ...rollout }: Rollout,
  { routes, askedAgainAtMs }: NonNullable<Rollout["fronts"]>,
): Rollout {
  const hasOwnCheck = snapshot.tasks.some(({ isCurrent, status }) => isCurrent && status?.hasImageCheck === true);
  const hasReplacedTasks = rollout.state === "watching" || rollout.state === "switched";
  const isAway = hasReplacedTasks && !snapshot.tasks.some(({ isActive }) => isActive);
  const open = routes.flatMap((route): readonly FrontRoute[] => {
    if (hasOwnCheck || isAway || !canAnswer(view, route)) return [];
    if (route.hasWorked === true && askedAgainAtMs === undefined) return [route];
    const answers = frontAnswersOf(view.wholeState, route);
    if (answers.some(({ status }) => isGoodAnswer(status)))
      return askedAgainAtMs === undefined ? [{ ...route, hasWorked: true }] : [];
    return route.hasWorked === true || answers.length === 0 ? [route] : [];
  });
  if (open.length === 0) return rollout;
  // A proxy may keep its connections to an old task, whose answers prove nothing.
  if (!hasReplacedTasks || (askedAgainAtMs === undefined && waitsForOldTasks(view, snapshot, rollout)))
    return { ...rollout, fronts: { routes: open } };
  if (askedAgainAtMs !== undefined) return { ...rollout, fronts: { routes: open, askedAgainAtMs } };
  const progress = { done: 0, total: 0, ...rollout.progress, atMs: view.nowMs };
  return { ...rollout, progress, fronts: { routes: open, askedAgainAtMs: view.nowMs } };
}

/** A route that has worked is also waited for while its tasks are down, because the update may be the cause. */
function canAnswer(view: ClusterView, { serviceId, address, hasWorked }: FrontRoute): boolean {
  const front = frontSnapshotOf(view, serviceId);
  if (front === undefined || !askableAddresses(front.service, front.version.spec).includes(address)) return false;
  const tasks = front.tasks.filter((task) => task.isActive && !task.isOnLostNode && canBeAsked(view, task));
  if (hasWorked !== true) return tasks.some((task) => task.isHealthy && hasRoute(front, task, address));
  const hasFailedItself = front.rollout !== undefined && isPausedByFailure(front.rollout);
  return tasks.some(({ isHealthy }) => isHealthy || !hasFailedItself);
}

/** A task that has no node yet may get one that can ask. */
function canBeAsked(view: ClusterView, { record: { nodeId } }: EvaluatedTask): boolean {
  return (
    nodeId === undefined || (supports(view.nodeStatus(nodeId), "frontQuestions") && !view.isOfflineEdgeNode(nodeId))
  );
}

function hasRoute(
  { service, versionOf }: ServiceSnapshot,
  { record, isCurrent }: EvaluatedTask,
  address: string,
): boolean {
  const spec = versionOf(record.specVersion)?.spec;
  return isCurrent || (spec !== undefined && askableAddresses(service, spec).includes(address));
}

function frontSnapshotOf(view: ClusterView, id: ServiceId): ServiceSnapshot | undefined {
  const { service, task } = view.wholeState;
  const front = service.get(id);
  return (
    front &&
    view.snapshotOf(
      front,
      [...task.values()].filter(({ serviceId }) => serviceId === id),
    )
  );
}

function failIfFrontFails(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  policy: UpdatePolicy,
): void {
  const state = builder.view.wholeState;
  const routes = openRoutesOf(rollout).filter(({ hasWorked }) => hasWorked);
  const broken = routes.find((route) => {
    const answers = frontAnswersOf(state, route);
    return answers.length > 0 && answers.every(({ isLasting }) => isLasting);
  });
  const [waiting] = routes;
  if (broken !== undefined && !isStackChanging(state, snapshot.service.stack)) {
    const reason = `${describeFront(state, broken)} for ${ROUTE_ANSWER_WAIT_MS / 1_000} s, unlike before the update`;
    if (!stopToCompareData(builder, snapshot, rollout, reason)) failRollout(builder, snapshot, rollout, policy, reason);
  } else if (!isProgressDeadlineExceeded(builder.view, rollout, policy)) return;
  else if (waiting === undefined) {
    const { fronts: _unanswered, ...rest } = rollout;
    builder.steps.push({ kind: "progress", rollout: rest });
  } else {
    const reason = noProgressReason(policy, `${describeFront(state, waiting)}, unlike before the update`);
    failRollout(builder, snapshot, rollout, policy, reason, "no_progress");
  }
}

/** Only an ended attempt shows whether the data is unchanged. Its failure then decides. Returns true if it added a step. */
function stopToCompareData(builder: PlanBuilder, snapshot: ServiceSnapshot, rollout: Rollout, reason: string): boolean {
  const response = failureResponse(builder, snapshot, rollout);
  const { unchecked = [] } = response.kind === "pause" ? response : {};
  if (!unchecked.every((task) => canBeAsked(builder.view, task))) return false;
  const running = unchecked.filter(({ record }) => record.routeCheck?.role !== "failed");
  for (const { record } of running)
    builder.steps.push({ kind: "routeCheck", taskId: record.id, check: { role: "failed", reason } });
  return running.length > 0;
}

/** Gives the service's present question to some of its healthy tasks, and takes it from the others. */
export function planFrontQuestions({ view, steps }: PlanBuilder, { service, tasks }: ServiceSnapshot): void {
  const question = frontQuestionOf(view.wholeState, service.id);
  const asked = tasks
    .filter((task) => task.isActive && task.isHealthy && canBeAsked(view, task))
    .sort((a, b) => Number(view.isResponding(b)) - Number(view.isResponding(a)) || (a.record.id < b.record.id ? -1 : 1))
    .slice(0, MAX_ASKED_TASKS);
  for (const task of tasks) {
    const [{ id: taskId, frontQuestion }, wanted] = [task.record, asked.includes(task) ? question : undefined];
    // Each update behind the service plans this too.
    const isPlanned = (): boolean => steps.some((step) => "question" in step && step.taskId === taskId);
    if (task.isActive && !deepEqual(frontQuestion, wanted) && !isPlanned())
      steps.push({ kind: "routeCheck", taskId, question: wanted });
  }
}
