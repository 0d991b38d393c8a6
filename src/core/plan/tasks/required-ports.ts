// Determines the ports on which the tasks of an update must listen: those behind the routes and published ports that
// worked before. The rollout stores them, because the old tasks may be gone when a new one starts. Pure.

import { isInProgress } from "../../facts/services/rollouts.ts";
import { portMappingsOf, sortedPorts } from "../../facts/services/served-ports.ts";
import type { Rollout } from "../../model/services/rollout.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { ServiceSnapshot } from "../view/service-snapshot.ts";

/** Returns the required ports of the service's current version, also before its rollout has been recorded. */
export function requiredPortsField(view: ClusterView, snapshot: ServiceSnapshot): Pick<Rollout, "requiredPorts"> {
  const { service, rollout } = snapshot;
  // A rollback must not be held back. A sidecar may be the one that listens, and may wait for a healthy main task.
  if (rollout === undefined || service.isRollback || view.hasSidecars(service)) return {};
  const isRecorded = rollout.toVersion === service.version && rollout.forceUpdateCount === service.forceUpdateCount;
  const requiredPorts = isRecorded ? stillRequiredPorts(rollout) : portsToKeep(snapshot, rollout);
  return requiredPorts.length === 0 ? {} : { requiredPorts };
}

/** Ports stay required until an update has succeeded, so that a second broken version fails like the first. */
function stillRequiredPorts(rollout: Rollout): readonly number[] {
  return isInProgress(rollout) || rollout.unhealthyCount !== undefined ? (rollout.requiredPorts ?? []) : [];
}

function portsToKeep(snapshot: ServiceSnapshot, previous: Rollout): readonly number[] {
  const served = new Set([...openPorts(snapshot), ...stillRequiredPorts(previous)]);
  const previousSpec = snapshot.versionOf(previous.toVersion)?.spec;
  const working = previousSpec === undefined ? [] : portMappingsOf(previousSpec).filter(({ port }) => served.has(port));
  return sortedPorts(
    portMappingsOf(snapshot.version.spec)
      .filter(({ address, port }) => served.has(port) || working.some((mapping) => mapping.address === address))
      .map(({ port }) => port),
  );
}

/** Leaves out a port that only some of the listening tasks have, as when the replicas elect a leader. */
function openPorts({ tasks }: ServiceSnapshot): readonly number[] {
  const lists = tasks
    .filter(({ isActive, status }) => isActive && status?.healthy === true)
    .map(({ status }) => status?.ports?.open ?? [])
    .filter((ports) => ports.length > 0);
  return (lists[0] ?? []).filter((port) => lists.every((ports) => ports.includes(port)));
}
