// Decides what the listening sockets of a container mean: whether its task is ready, and which ports are reported as
// open or closed. A task is never stopped for a closed port, and once it is ready it stays so. Has no side effects.

import { deepEqual } from "#core/base/canonical.ts";
import { formatRoundedDuration } from "#core/facts/services/rollouts.ts";
import { formatPorts, sortedPorts } from "#core/facts/services/served-ports.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { PortReport } from "#core/model/records.ts";
import { OPTIONAL_PORTS_WAIT_MS } from "#core/model/services/service-spec.ts";
import { isLoopback, type ListeningSocket, reachablePorts } from "../../host/listening.ts";
import type { ObservedContainer, ReadinessInput, PortScan, PortTarget, TaskRun } from "../base/types.ts";
import { compareWithEarlierTask, nextComparisonInMs, reportsListeners, withListeningPorts } from "./expected-ports.ts";
import { awaitedPorts, declaredPortsOf, expectedPortsOf, type Health } from "./health.ts";

/** How long a task that cannot serve its clients waits, unless its start period is longer. */
const NEEDED_PORTS_WAIT_MS = 60_000;
/** A port is reported as closed after this time, which is enough for most programs to start or to reload. */
export const CLOSED_AFTER_MS = 20_000;

/** `notServing`: the task does not do what an old one did, after its time limit. It gets no connections, but keeps running. */
export type Readiness =
  | Exclude<Health, { kind: "unhealthy" }>
  | { readonly kind: "notServing"; readonly reason: string };

type PortPlan = {
  readonly readiness: Readiness;
  readonly run: TaskRun;
  readonly portTarget?: PortTarget;
  readonly wakeAtMs?: number;
};

/** Combines `health`, which does not depend on ports, with the last scan of the container's ports. */
export function planPorts(
  { portScanOf, isProcessAlive, nowMs }: ReadinessInput,
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
  health: Exclude<Health, { kind: "unhealthy" }>,
): PortPlan {
  const isReady = run.status.healthy === true;
  const { called = [] } = assignment.awaits ?? {};
  const allAwaited = awaitedPorts(assignment, run, container);
  const awaited = isReady ? allAwaited.filter((port) => called.includes(port)) : allAwaited;
  const exposed = exposedPortsToWatch(assignment, run, container);
  const named = isReady || awaited.length === 0 ? [] : portsOfFile(assignment);
  const ports = sortedPorts([...awaited, ...named, ...exposed, ...(assignment.watchedPorts ?? [])]);
  const { id: containerId, pid } = container;
  if (pid === undefined || (ports.length === 0 && !reportsListeners(assignment)))
    return { readiness: health, run: withReport(run, undefined) };
  const expected = isReady ? undefined : comparedPortsOf(assignment, run, awaited);
  const isCheckPending = !isReady && health.kind === "pending";
  const target = { containerId, pid, ports, isCheckPending, ...(expected && { connectTo: assignment.address }) };
  const scan = portScanOf(target);
  const reported =
    scan === undefined ? run : withReport(withListening(run, exposed, scan), reportOf(assignment, run, scan));
  const byPorts =
    health.kind === "pending" ? health : judgePorts(assignment, reported, container, { awaited, expected, scan });
  const becomesReady = byPorts.kind === "healthy" && !isReady && awaited.length > 0;
  const listenForMs = becomesReady ? (assignment.listenMs ?? 0) - (scan?.unchangedMs ?? 0) : 0;
  // Docker reports an exit only after it has cleaned up, which takes seconds on a busy host.
  const readiness: Readiness =
    listenForMs > 0 || (becomesReady && !isProcessAlive(pid)) ? { kind: "pending" } : byPorts;
  const hasMetRequirement = readiness.kind === "healthy" && requiredPorts(assignment, run).length > 0;
  // A health check can pass before any port is open. The coordinator must tell that from an agent that reports none.
  const needsReport = readiness.kind === "healthy" && assignment.watchedPorts !== undefined;
  const withPorts = needsReport ? withReport(reported, reported.status.ports ?? { open: [], closed: [] }) : reported;
  const isObserved = readiness.kind === "healthy" && scan !== undefined && reportsListeners(assignment);
  const next = isObserved ? withListeningPorts(assignment, withPorts, container, scan.sockets, nowMs) : withPorts;
  const limitMs = Math.min(nextLimitInMs(assignment, ports, scan), expected ? nextComparisonInMs(scan) : Infinity);
  const delayMs = listenForMs > 0 ? Math.min(listenForMs, limitMs) : limitMs;
  return {
    readiness,
    run: hasMetRequirement ? { ...next, hasOpenedRequiredPorts: true } : next,
    portTarget: { ...target, isAwaited: !isReady && health.kind === "healthy" && readiness.kind === "pending" },
    ...(delayMs === Infinity ? {} : { wakeAtMs: nowMs + delayMs }),
  };
}

/** Returns the awaited ports if the task is compared with an earlier one that had any of them. */
function comparedPortsOf(
  assignment: TaskAssignment,
  run: TaskRun,
  awaited: readonly number[],
): readonly number[] | undefined {
  const expected = expectedPortsOf(assignment, run);
  const known = [...(expected ?? []), ...(assignment.awaits?.called ?? [])];
  return expected !== undefined && known.length > 0 && awaited.length > 0 ? awaited : undefined;
}

type Awaited = {
  readonly awaited: readonly number[];
  readonly expected: readonly number[] | undefined;
  readonly scan: PortScan | undefined;
};

/** A new version may have a port that the earlier tasks lacked. */
function portsOfFile({ awaits }: TaskAssignment): readonly number[] {
  const { called = [], declared = [] } = awaits ?? {};
  return called.length > 0 ? called : declared;
}

/** The ports that the Compose file names have their own limits. The comparison with an earlier task follows. */
function judgePorts(
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
  { awaited, expected, scan }: Awaited,
): Readiness {
  if (expected === undefined) return readinessOf(assignment, run, awaited, scan);
  const byFile = readinessOf(assignment, run, portsOfFile(assignment), scan);
  if (byFile.kind !== "healthy" || byFile.warning !== undefined) return byFile;
  return compareWithEarlierTask(assignment, container, expected, scan, requiredPorts(assignment, run).length > 0);
}

/** A service that listens on one of them starts its next task first. */
function exposedPortsToWatch(
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
): readonly number[] {
  return assignment.watchesExposedPorts && !run.status.isListening ? declaredPortsOf(assignment, container) : [];
}

function withListening(run: TaskRun, exposed: readonly number[], { sockets }: PortScan): TaskRun {
  const isListening = missingPorts(exposed, sockets).length < exposed.length;
  return isListening ? { ...run, status: { ...run.status, isListening } } : run;
}

function requiredPorts(assignment: TaskAssignment, run: TaskRun): readonly number[] {
  return run.hasOpenedRequiredPorts === true ? [] : (assignment.requiredPorts ?? []);
}

function readinessOf(
  assignment: TaskAssignment,
  run: TaskRun,
  awaited: readonly number[],
  scan: PortScan | undefined,
): Readiness {
  const { sockets = [], ageMs = 0, unchangedMs = 0, listeningMs = 0 } = scan ?? {};
  const { healthy, reason } = run.status;
  const limitMs = neededPortsWaitMs(assignment);
  const lacking = healthy === true ? [] : missingPorts(requiredPorts(assignment, run), sockets);
  // A program that listens nowhere is still starting. The progress deadline of its update limits that.
  if (lacking.length > 0 && listeningMs >= limitMs) {
    const advice = `If it needs more than ${formatRoundedDuration(limitMs)} to start, raise healthcheck.start_period`;
    return { kind: "notServing", reason: `${explainMissingPorts(lacking, sockets)}. ${advice}` };
  }
  // After a restart of the agent, a task keeps its status until there is a new result.
  if (lacking.length > 0) return healthy === false ? { kind: "pending" } : waitingFor(lacking);
  const missing = missingPorts(awaited, sockets);
  if (missing.length === 0) return { kind: "healthy" };
  const areOnlyDeclared = assignment.awaits?.called.length === 0;
  const reachable = reachablePorts(sockets);
  if (areOnlyDeclared || [...awaited, ...(assignment.watchedPorts ?? [])].some((port) => reachable.has(port))) {
    if (healthy === true || ageMs >= OPTIONAL_PORTS_WAIT_MS) return { kind: "healthy" };
    return waitingFor(awaited, areOnlyDeclared ? `, for up to ${OPTIONAL_PORTS_WAIT_MS / 1_000} s` : "");
  }
  if (healthy === true ? unchangedMs >= CLOSED_AFTER_MS : ageMs >= limitMs)
    return { kind: "healthy", warning: explainMissingPorts(missing, sockets) };
  return healthy === true ? { kind: "healthy", warning: reason } : waitingFor(awaited);
}

function waitingFor(ports: readonly number[], limit = ""): Readiness {
  return { kind: "pending", reason: `waits until it listens on ${formatPorts(ports)}${limit}` };
}

function neededPortsWaitMs({ health }: TaskAssignment): number {
  return Math.max(NEEDED_PORTS_WAIT_MS, health.startPeriodMs);
}

function startPeriodMs({ health, settleMs }: TaskAssignment): number {
  return Math.max(health.startPeriodMs, settleMs);
}

/** Returns the time until the same sockets could lead to another decision. */
function nextLimitInMs(assignment: TaskAssignment, ports: readonly number[], scan: PortScan | undefined): number {
  if (scan === undefined || missingPorts(ports, scan.sockets).length === 0) return Infinity;
  const ageLimitsMs = [OPTIONAL_PORTS_WAIT_MS, neededPortsWaitMs(assignment), startPeriodMs(assignment)];
  const delaysMs = [
    CLOSED_AFTER_MS - scan.unchangedMs,
    neededPortsWaitMs(assignment) - (scan.listeningMs ?? Infinity),
    ...ageLimitsMs.map((limitMs) => limitMs - scan.ageMs),
  ];
  return Math.min(...delaysMs.filter((delayMs) => delayMs > 0));
}

/** A port without a listener keeps its last state until it has been so for long enough. */
function reportOf(assignment: TaskAssignment, { status }: TaskRun, scan: PortScan): PortReport | undefined {
  const { watchedPorts } = assignment;
  if (watchedPorts === undefined) return undefined;
  const isStarting = status.healthy === undefined && scan.ageMs < startPeriodMs(assignment);
  const isCertain = !isStarting && scan.unchangedMs >= CLOSED_AFTER_MS;
  const missing = missingPorts(watchedPorts, scan.sockets);
  const open = watchedPorts.filter(
    (port) => !missing.includes(port) || (!isCertain && status.ports?.open.includes(port) === true),
  );
  const closed = missing
    .filter((port) => isCertain || status.ports?.closed.some((known) => known.port === port) === true)
    .map((port) => ({ port, reason: explainMissingPorts([port], scan.sockets) }));
  return status.ports === undefined && open.length + closed.length === 0 ? undefined : { open, closed };
}

function withReport(run: TaskRun, ports: PortReport | undefined): TaskRun {
  const { ports: previous, ...status } = run.status;
  if (deepEqual(previous, ports)) return run;
  return { ...run, status: ports === undefined ? status : { ...status, ports } };
}

function missingPorts(ports: readonly number[], sockets: readonly ListeningSocket[]): readonly number[] {
  const reachable = reachablePorts(sockets);
  return ports.filter((port) => !reachable.has(port));
}

function explainMissingPorts(ports: readonly number[], sockets: readonly ListeningSocket[]): string {
  const unreachableSocket = sockets.find(({ port }) => ports.includes(Number.parseInt(port, 10)));
  if (unreachableSocket === undefined) {
    // One of the other ports is probably the right one.
    const others = sortedPorts([...reachablePorts(sockets)]).slice(0, 3);
    const advice =
      others.length === 0 ? "" : `, only on ${formatPorts(others)}: correct the port, or the program's settings`;
    return `nothing listens on ${formatPorts(ports)} in the container${advice}`;
  }
  const location = isLoopback(unreachableSocket.address)
    ? "only on the container's loopback address"
    : "only on an IPv6 address";
  return `${formatPorts([Number.parseInt(unreachableSocket.port, 10)])} is open ${location}, which clients cannot reach: make the program listen on 0.0.0.0`;
}
