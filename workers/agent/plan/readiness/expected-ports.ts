// Records the ports on which a ready task listens, and decides whether a new task does the same. Listening is not
// enough: servers such as gunicorn listen before they have loaded their code, so the task must also accept a
// connection. Has no side effects.

import { deepEqual } from "#core/base/canonical.ts";
import { formatPorts, MAX_LISTENING_PORTS, sortedPorts } from "#core/facts/services/served-ports.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { OPTIONAL_PORTS_WAIT_MS } from "#core/model/services/service-spec.ts";
import { FIRST_RANDOM_PORT, type ListeningSocket, reachablePorts } from "../../host/listening.ts";
import type { ObservedContainer, PortScan, TaskRun } from "../base/types.ts";
import { declaredPortsOf, type Health } from "./health.ts";

/** Long enough for the migrations in an entry point. The new version may also have given up the port. */
const EXPECTED_PORTS_WAIT_MS = 120_000;

/** In a network that it shares, a task would report the ports of others. */
export function reportsListeners({ container, isJob }: TaskAssignment): boolean {
  return container.networkMode === undefined && !isJob;
}

/** Returns the ports that a user has named, or the image. */
function namedPorts(assignment: TaskAssignment, container: ObservedContainer): readonly number[] {
  return [
    ...declaredPortsOf(assignment, container),
    ...(assignment.awaits?.called ?? []),
    ...(assignment.watchedPorts ?? []),
  ];
}

function lastingPorts(
  assignment: TaskAssignment,
  container: ObservedContainer,
  sockets: readonly ListeningSocket[],
): readonly number[] {
  const named = namedPorts(assignment, container);
  return sortedPorts([...reachablePorts(sockets)]).filter((port) => port < FIRST_RANDOM_PORT || named.includes(port));
}

/** A further port that opens after the start is one for occasional use, and a task without any may be reloading. */
export function withListeningPorts(
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
  sockets: readonly ListeningSocket[],
  nowMs: number,
): TaskRun {
  const { listeningPorts: known, startedAtMs = nowMs } = run.status;
  const ports = lastingPorts(assignment, container, sockets).slice(0, MAX_LISTENING_PORTS);
  const mayGrow = (known ?? []).length === 0 || nowMs - startedAtMs < EXPECTED_PORTS_WAIT_MS;
  const listeningPorts = ports.filter((port) => mayGrow || known?.includes(port));
  if (known !== undefined && (listeningPorts.length === 0 || deepEqual(known, listeningPorts))) return run;
  return { ...run, status: { ...run.status, listeningPorts } };
}

/** `isRequired`: the task must serve a route or a published port, so only its update's deadline limits the wait. */
export function compareWithEarlierTask(
  assignment: TaskAssignment,
  container: ObservedContainer,
  expected: readonly number[],
  scan: PortScan | undefined,
  isRequired: boolean,
): Exclude<Health, { kind: "unhealthy" }> {
  const { sockets = [], acceptedPorts = new Set<number>(), ageMs = 0, listeningMs = 0 } = scan ?? {};
  const open = lastingPorts(assignment, container, sockets);
  const reachable = reachablePorts(sockets);
  const missing = expected.filter((port) => !reachable.has(port) && assignment.awaits?.called.includes(port) !== true);
  const unaccepted = expected.filter((port) => reachable.has(port) && !acceptedPorts.has(port));
  if (missing.length + unaccepted.length === 0) return { kind: "healthy" };
  const isLoading = unaccepted.length > 0 && acceptedPorts.size === 0;
  const named = namedPorts(assignment, container);
  const hasMoved = unaccepted.length === 0 && open.some((port) => !expected.includes(port));
  const lacksOnlyUnnamed = acceptedPorts.size > 0 && ![...missing, ...unaccepted].some((port) => named.includes(port));
  if ((hasMoved || lacksOnlyUnnamed) && listeningMs >= OPTIONAL_PORTS_WAIT_MS) return { kind: "healthy" };
  const [verb, ports] =
    missing.length > 0 ? ["listen", formatPorts(missing)] : ["accept connections", formatPorts(unaccepted)];
  const servesNothing = assignment.mustListen === true && (isLoading || open.length === 0);
  if (ageMs >= EXPECTED_PORTS_WAIT_MS && servesNothing)
    return {
      kind: "pending",
      reason: `it does not ${verb} on ${ports}, unlike the previous task. If that is intended, set x-davit.settle or a health check`,
    };
  if (ageMs >= EXPECTED_PORTS_WAIT_MS && !(isLoading && isRequired))
    return {
      kind: "healthy",
      startWarning: `it did not ${verb} on ${ports} within 2 minutes, unlike the previous task`,
    };
  return {
    kind: "pending",
    reason: `waits until it ${missing.length > 0 ? "listens" : "accepts connections"} on ${ports}`,
  };
}

/** Returns the time until the same sockets could lead to another decision. */
export function nextComparisonInMs(scan: PortScan | undefined): number {
  if (scan === undefined) return Infinity;
  const delaysMs = [EXPECTED_PORTS_WAIT_MS - scan.ageMs, OPTIONAL_PORTS_WAIT_MS - (scan.listeningMs ?? Infinity)];
  return Math.min(...delaysMs.filter((delayMs) => delayMs > 0));
}
