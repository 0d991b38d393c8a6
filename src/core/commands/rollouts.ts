// Defines the commands for a service's rollout: pause, resume, abort and promote. They save the request, and the
// scheduler executes it. A request that does not apply fails with the reason. Pure.

import { isPaused, isUnderWay, phaseOf, versionBefore } from "../facts/rollouts.ts";
import { DavitError } from "../model/errors.ts";
import type { Service } from "../model/records.ts";
import type { Rollout, RolloutWish } from "../model/rollout.ts";
import type { State } from "../model/world.ts";
import { isPausable } from "../plan/rollout/begin.ts";
import { type Command, unchanged } from "./command.ts";
import { checkIndex, Draft } from "./draft.ts";
import { resolveService } from "./resolve.ts";
import { goBack, serviceEvent, type ServiceRef } from "./services.ts";

/** Pauses a rollout: task updates in progress finish, no new ones start. Throws `conflict` if there is nothing to pause. */
export function pauseRollout(input: ServiceRef): Command<Service> {
  return (state, { nowMs }) => {
    const { service, rollout } = find(state, "pause", input);
    if (service.asked?.paused === true) return unchanged(service);
    if (isPaused(rollout))
      throw refused("pause", service, `it is already paused: ${rollout.message}`, goOnOrBack(service));
    if (!isPausable(rollout)) throw nothing("pause", service, rollout);
    return wish(service, { paused: true }, "service.rollout_paused", nowMs);
  };
}

/** Resumes a paused rollout and ignores its earlier failures. Throws `conflict` if it is not paused. */
export function resumeRollout(input: ServiceRef): Command<Service> {
  return (state, { nowMs }) => {
    const { service, rollout } = find(state, "resume", input);
    if (!isPaused(rollout) && service.asked?.paused !== true)
      throw refused("resume", service, `it is not paused, but ${told(rollout)}`, look(service));
    const resumes = (service.asked?.resumes ?? 0) + 1;
    return wish(service, { paused: false, resumes }, "service.rollout_resumed", nowMs);
  };
}

/**
 * Aborts a rollout, so that the service returns to the previous version. Throws `conflict` if there is nothing to
 * abort.
 */
export function abortRollout(input: ServiceRef): Command<Service> {
  return (state, context) => {
    const { service, rollout } = find(state, "abort", input);
    if (service.isRollback)
      throw refused("abort", service, "it is already a rollback", "deploy the version that it should run");
    if (!isUnderWay(rollout) && rollout.state !== "watching") throw nothing("abort", service, rollout);
    const target = versionBefore(state, service.id, rollout);
    if (target === undefined) {
      const why =
        rollout.fromVersion === undefined
          ? "it is the first deployment, so there is no earlier version"
          : `it only replaces the tasks of version ${rollout.toVersion}, so there is no earlier version`;
      const wayOut =
        rollout.fromVersion === undefined
          ? `remove it: davit service rm ${service.name}`
          : `pause it: davit rollout pause ${service.name}`;
      throw refused("abort", service, why, wayOut);
    }
    return goBack(state, service, target.version, context, true);
  };
}

/**
 * Promotes a canary or blue-green update, or removes the old tasks after the switch. Throws `conflict` if the rollout
 * is not waiting for a promotion.
 */
export function promoteRollout(input: ServiceRef): Command<Service> {
  return (state, { nowMs }) => {
    const { service, rollout } = find(state, "promote", input);
    const phase = phaseOf(rollout);
    if (rollout.fromVersion === undefined && isUnderWay(rollout))
      throw refused("promote", service, "it is the first deployment, so there is no earlier version", look(service));
    if (phase !== "trial" && phase !== "switched")
      throw refused("promote", service, `it does not wait for a promotion, but is ${told(rollout)}`, look(service));
    if (isPaused(rollout) || service.asked?.paused === true)
      throw refused("promote", service, `it is paused: ${rollout.message}`, goOnOrBack(service));
    if (phase === "trial" && rollout.healthySinceMs === undefined) {
      const { done = 0, of } = rollout.progress ?? {};
      const how = of === undefined ? "none" : `${done} of ${of}`;
      throw refused(
        "promote",
        service,
        `its new tasks are not all healthy yet (${how})`,
        `wait for them: davit service ps ${service.name}`,
      );
    }
    const promotions = (rollout.answered?.promotions ?? 0) + 1;
    if ((service.asked?.promotions ?? 0) >= promotions) return unchanged(service);
    return wish(service, { promotions }, "service.rollout_promoted", nowMs);
  };
}

function find(state: State, verb: string, { ref, ifMatch }: ServiceRef): { service: Service; rollout: Rollout } {
  const service = resolveService(state, ref);
  checkIndex(`${service.name} (${verb} its rollout)`, service, ifMatch);
  const rollout = state.rollout.get(service.id);
  if (rollout === undefined)
    throw refused(
      verb,
      service,
      service.job === undefined ? "there is none yet" : "jobs have no rollouts",
      look(service),
    );
  if (rollout.toVersion !== service.version || rollout.force !== service.force)
    throw refused(
      verb,
      service,
      `the rollout to version ${service.version} has not started yet`,
      "try again in a moment",
    );
  return { service, rollout };
}

function wish(
  service: Service,
  changed: Partial<RolloutWish>,
  event: string,
  nowMs: number,
): ReturnType<Command<Service>> {
  const asked = { ...(service.asked ?? { paused: false, promotions: 0, resumes: 0 }), ...changed };
  const draft = new Draft();
  const next = draft.replace("service", service, { ...service, asked, updatedAtMs: nowMs });
  draft.event(serviceEvent(event, next, ""));
  return draft.finish(next);
}

function nothing(verb: string, service: Service, rollout: Rollout): DavitError {
  const why =
    rollout.fromVersion === undefined && isUnderWay(rollout)
      ? "it is the first deployment, which has started all tasks already"
      : `there is nothing to ${verb}: it is ${told(rollout)}`;
  const wayOut =
    verb === "abort" ? `to return to an earlier version: davit service rollback ${service.name}` : look(service);
  return refused(verb, service, why, wayOut);
}

function refused(verb: string, { name }: Service, why: string, wayOut: string): DavitError {
  return new DavitError("conflict", `cannot ${verb} the rollout of ${name}: ${why}`, { wayOut });
}

function look({ name }: Service): string {
  return `see its versions and their results: davit rollout history ${name}`;
}

function goOnOrBack({ name }: Service): string {
  return `davit rollout resume ${name} continues it, davit rollout abort ${name} returns to the previous version`;
}

/** Formats a rollout's state for messages. */
function told({ state }: Rollout): string {
  return state.replaceAll("_", " ");
}
