// Computes what a waiting command must know of an update that looks successful. Pure.

import type { ProgressView } from "#contract/cluster/system.ts";
import { specOf } from "#core/facts/services/current-version.ts";
import { currentRolloutOf } from "#core/facts/services/rollouts.ts";
import type { Service, Task } from "#core/model/records.ts";
import { SKIPPED_PORT_WAIT_MS } from "#core/model/services/service-spec.ts";
import type { State } from "#core/model/world.ts";

export function updateNotesOf(
  state: State,
  service: Service,
  tasks: readonly Task[],
): Pick<ProgressView, "skippedWaitMs" | "cutConnections"> {
  const rollout = currentRolloutOf(state, service);
  if (rollout === undefined) return {};
  const cutConnections = tasks
    .filter(({ endedAtMs = 0 }) => endedAtMs >= rollout.startedAtMs)
    .reduce((sum, { id }) => sum + (state.taskStatus.get(id)?.cutConnections ?? 0), 0);
  const hasSkippedWait =
    rollout.state === "watching" &&
    tasks.some(({ id, desired }) => {
      const status = state.taskStatus.get(id);
      return desired === "running" && status?.healthy === true && status.hasSkippedPortWait === true;
    });
  return {
    ...(hasSkippedWait && { skippedWaitMs: SKIPPED_PORT_WAIT_MS }),
    ...(cutConnections > 0 && { cutConnections }),
  };
}

/** Whether a blue-green update has had the traffic for its monitor time. Its old tasks may be kept for much longer. */
export function isSwitchMonitored(state: State, serviceId: string, nowMs: number): boolean {
  const service = state.service.get(serviceId);
  const rollout = service && currentRolloutOf(state, service);
  if (service === undefined || rollout?.state !== "switched") return false;
  return nowMs >= (rollout.promotedAtMs ?? 0) + specOf(state, service).update.monitorMs;
}
