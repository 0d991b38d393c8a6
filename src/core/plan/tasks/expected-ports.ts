// Determines the ports on which a new task is expected to listen: those of the service's earlier tasks. An image may
// declare none for a server, and a worker often has the image of a server. Pure.

import { readinessPortsOf } from "../../assignments/readiness-ports.ts";
import { isServerlessFunction } from "../../model/functions/function.ts";
import type { ServiceVersion, Task } from "../../model/records.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot } from "../view/service-snapshot.ts";

/** `version` is that of the new task. */
export function expectedPortsField(
  view: ClusterView,
  snapshot: ServiceSnapshot,
  version: ServiceVersion,
): Pick<Task, "expectedPorts"> {
  const { spec } = version;
  const { called } = readinessPortsOf(spec) ?? {};
  if (called === undefined || isServerlessFunction(spec.template.container)) return {};
  if (called.length === 0 && view.usesOf(spec.name).has("service_completed_successfully")) return { expectedPorts: [] };
  const [first, ...others] = tasksToCompareWith(snapshot, version);
  // The first task of a route or a published port must accept a connection too.
  if (first === undefined) return called.length > 0 ? { expectedPorts: [] } : {};
  // A route or a published port may have moved to another port.
  const earlierSpec = called.length === 0 ? undefined : snapshot.versionOf(first.record.specVersion)?.spec;
  const earlierCalled = (earlierSpec && readinessPortsOf(earlierSpec)?.called) ?? [];
  // Replicas that elect a leader may listen on different ports.
  const isCommon = (port: number): boolean => others.every(({ status }) => status?.listeningPorts?.includes(port));
  const ports = first.status?.listeningPorts ?? [];
  return { expectedPorts: ports.filter((port) => !earlierCalled.includes(port) && isCommon(port)) };
}

/** A version that has run before, as in a rollback, is compared with itself. Without active tasks, the last one counts. */
function tasksToCompareWith(
  { tasks, versionOf }: ServiceSnapshot,
  { templateHash }: ServiceVersion,
): readonly EvaluatedTask[] {
  const observed = tasks.filter(({ status }) => status?.listeningPorts !== undefined);
  const same = observed.filter(({ record }) => versionOf(record.specVersion)?.templateHash === templateHash);
  const candidates = same.length > 0 ? same : observed;
  const active = candidates.filter(({ isActive }) => isActive);
  return active.length > 0 ? active : candidates.slice(-1);
}
