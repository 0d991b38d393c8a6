// Restarts functions after an upgrade has installed a new function runtime. A task uses its node's runtime when it
// starts, so the restart waits until all nodes have the same one. The cluster record is updated in the same commit, so
// the restart happens exactly once, even if the coordinator is killed. Pure.

import { clusterOf } from "../facts/nodes.ts";
import { isSame } from "../model/canonical.ts";
import { isFunction } from "../model/function.ts";
import type { Service } from "../model/records.ts";
import { wantedReplicas } from "../model/scale.ts";
import { isJobMode } from "../model/service-spec.ts";
import type { State } from "../model/world.ts";
import { type CommandOutcome, unchanged } from "./command.ts";
import { Draft } from "./draft.ts";
import { serviceEvent, withoutLastChange } from "./services.ts";
import { currentVersion } from "./versions.ts";

export function followRuntime(state: State, nowMs: number): CommandOutcome<void> {
  const present = [...state.nodeStatus.values()].filter(
    ({ id, unseenSinceMs }) => state.node.has(id) && unseenSinceMs === undefined,
  );
  const runtimes = [...new Set(present.flatMap(({ functionRuntime = [] }) => functionRuntime))].toSorted();
  const cluster = clusterOf(state);
  if (runtimes.length === 0 || isSame(runtimes, cluster.functionRuntimes)) return unchanged(undefined);
  const draft = new Draft();
  draft.change({ op: "put", kind: "cluster", record: { ...cluster, functionRuntimes: runtimes } });
  if (runtimes.length > 1 || cluster.functionRuntimes === undefined) return draft.finish(undefined);
  const changeReason = `the nodes have a new runtime for functions (${runtimes.join("")})`;
  for (const service of state.service.values()) {
    if (!isRunningFunction(state, service)) continue;
    // A restart would resume an update that has failed or that a user has paused.
    if (state.rollout.get(service.id)?.state.endsWith("paused") === true) {
      draft.event(serviceEvent("service.not_restarted", service, `${changeReason}, but its update is paused`));
      continue;
    }
    const next = {
      ...withoutLastChange(service),
      force: service.force + 1,
      isRollback: false,
      changeReason,
      updatedAtMs: nowMs,
    };
    draft.event(serviceEvent("service.restarted", draft.replace("service", service, next), changeReason));
  }
  return draft.finish(undefined);
}

/** Jobs and functions that are scaled to zero get the new runtime with their next task. */
function isRunningFunction(state: State, service: Service): boolean {
  const { container } = currentVersion(state, service).spec.template;
  return isFunction(container) && !isJobMode(service.mode) && wantedReplicas(service) !== 0;
}
