// Computes what a waiting command must know of an update that looks successful. Pure.

import type { ProgressView } from "#contract/cluster/system.ts";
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
