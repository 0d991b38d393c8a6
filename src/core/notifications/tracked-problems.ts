// Follows each problem over time: since when it is present or absent, how often it has come back, and what davit has
// reported about it. `due-reports.ts` decides from these entries when to send a message. Pure.
//
// All times in this folder that end in `Ms` are running time, which advances only while the coordinator runs. So
// neither a restart nor a clock adjustment makes a short problem look long.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { separateStarts } from "../problems/starting-services.ts";

export const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;
/** Short occurrences of a problem are counted within a window of this length. */
const OCCURRENCE_WINDOW_MS = 30 * MINUTE_MS;
/** Limits the size of an entry. This many occurrences are enough to detect flapping. */
const MAX_OCCURRENCES = 20;
/** A problem that lasts longer than this is never taken for a side effect (see `isSideEffect`). */
const MAX_SIDE_EFFECT_MS = 15_000;

export type TrackedProblem = {
  /** The problem as it was last seen. */
  readonly problem: ClusterProblem;
  readonly isPresent: boolean;
  /**
   * When the problem last appeared or ended. Time during which a node's failure caused the problem is added to this
   * value, so that it does not count towards the problem's own duration.
   */
  readonly sinceMs: number;
  /** The time since which a node's failure has been causing this problem. */
  readonly causedSinceMs?: number | undefined;
  /** The wall-clock time at which the problem began, for the text of messages. */
  readonly startedAt: string;
  /** The wall-clock time from which logs may show the cause. */
  readonly logsSince?: string | undefined;
  /** The wall-clock time at which the problem last ended. */
  readonly endedAt?: string;
  /** Since when its severity is `error`. */
  readonly errorSinceMs?: number | undefined;
  /** The recent occurrences that have ended. */
  readonly occurrences: readonly { readonly endedMs: number; readonly durationMs: number }[];
  /** Set from the first message about the problem until the message about its end. */
  readonly reported?: SentReport | undefined;
  /** The times in the last hour at which davit reported the problem's beginning or end. */
  readonly recentReportsMs: readonly number[];
};

type SentReport = {
  readonly atMs: number;
  /** The highest severity that was reported. */
  readonly severity: ClusterProblem["severity"];
  /** The end of the problem is reported with the same words, even if its summary has changed since. */
  readonly summary: string;
  readonly isFlapping: boolean;
  /** Set if the problem was reported as a consequence of this node's problem. */
  readonly causeNodeId?: string | undefined;
};

export type Observation = {
  readonly problems: readonly ClusterProblem[];
  readonly drainedNodeIds: ReadonlySet<string>;
  readonly nowMs: number;
  /** The wall-clock time in ISO 8601. */
  readonly now: string;
  /** The wall-clock time from which logs may show the cause of a problem that begins now. */
  readonly logsSince: string;
};

/** Updates the entries with the current problems. Present problems come first, in the order of the observation. */
export function trackProblems(tracked: readonly TrackedProblem[], observation: Observation): readonly TrackedProblem[] {
  const { drainedNodeIds, nowMs, now } = observation;
  const { problems, startingIds } = separateStarts(observation.problems);
  const entries = new Map(tracked.map((entry) => [entry.problem.id, dropOldHistory(entry, nowMs)]));
  const presentIds = new Set(problems.map(({ id }) => id));
  const downNodeIds = problems.filter(({ kind }) => kind === "node_down").map(({ subject }) => subject.id);
  const unobservedIds = new Set([...downNodeIds, ...drainedNodeIds, ...startingIds]);
  const absent = [...entries.values()]
    .filter(({ problem }) => !presentIds.has(problem.id))
    // The problems of a node are hidden while it is down or drained, which does not mean that they have ended.
    .map((entry) =>
      entry.reported !== undefined && unobservedIds.has(entry.problem.subject.id)
        ? { ...entry, isPresent: false, sinceMs: nowMs, endedAt: now }
        : markAbsent(entry, observation),
    )
    .filter((entry) => entry.reported !== undefined || entry.occurrences.length + entry.recentReportsMs.length > 0);
  return [...problems.map((problem) => markPresent(entries.get(problem.id), problem, observation)), ...absent];
}

function markPresent(
  entry: TrackedProblem | undefined,
  problem: ClusterProblem,
  { nowMs, now, logsSince }: Observation,
): TrackedProblem {
  const errorSinceMs = problem.severity === "error" ? (entry?.errorSinceMs ?? nowMs) : undefined;
  const isCausedByNode = problem.causedByNode !== undefined;
  const fresh = {
    causedSinceMs: isCausedByNode ? nowMs : undefined,
    problem,
    isPresent: true,
    sinceMs: nowMs,
    startedAt: now,
    logsSince,
    errorSinceMs,
  };
  if (entry === undefined) return { ...fresh, occurrences: [], recentReportsMs: [] };
  if (!entry.isPresent) {
    // An outage continues if it was reported and its end was not. A flapping problem consists of separate outages.
    const isContinued = entry.reported?.isFlapping === false;
    return { ...entry, ...fresh, ...(isContinued ? { startedAt: entry.startedAt, logsSince: entry.logsSince } : {}) };
  }
  if (isCausedByNode) return { ...entry, problem, errorSinceMs, causedSinceMs: entry.causedSinceMs ?? nowMs };
  return {
    ...entry,
    problem,
    errorSinceMs,
    sinceMs: nowMs - durationWithoutNodeFailureMs(entry, nowMs),
    causedSinceMs: undefined,
  };
}

/** Returns how long a present problem has lasted, without the time in which a node caused it. */
export function durationWithoutNodeFailureMs({ sinceMs, causedSinceMs }: TrackedProblem, nowMs: number): number {
  return (causedSinceMs ?? nowMs) - sinceMs;
}

function markAbsent(entry: TrackedProblem, { nowMs, now, problems }: Observation): TrackedProblem {
  if (!entry.isPresent) return entry;
  const durationMs = durationWithoutNodeFailureMs(entry, nowMs);
  // If a node's failure caused the whole occurrence, it counts as that node's problem and is not recorded here.
  const newOccurrences =
    durationMs > 0 && !isSideEffect(entry.problem, durationMs, problems) ? [{ endedMs: nowMs, durationMs }] : [];
  const occurrences = [...entry.occurrences, ...newOccurrences].slice(-MAX_OCCURRENCES);
  return { ...entry, isPresent: false, sinceMs: nowMs, endedAt: now, errorSinceMs: undefined, occurrences };
}

/** Whether a problem that has just ended was probably no fault of its node, so that it must not count as flapping. */
function isSideEffect(ended: ClusterProblem, durationMs: number, currentProblems: readonly ClusterProblem[]): boolean {
  if (durationMs > MAX_SIDE_EFFECT_MS) return false;
  // After each start of the coordinator, all nodes appear unresponsive until they have connected.
  if (ended.kind === "node_down") return ended.presence === "silent";
  // When a node dies, the mesh of its peers can seem faulty until that node is known to be down.
  return ended.kind === "node_mesh_down" && currentProblems.some(({ kind }) => kind === "node_down");
}

function dropOldHistory(entry: TrackedProblem, nowMs: number): TrackedProblem {
  return {
    ...entry,
    occurrences: entry.occurrences.filter(({ endedMs }) => nowMs - endedMs < OCCURRENCE_WINDOW_MS),
    recentReportsMs: entry.recentReportsMs.filter((atMs) => nowMs - atMs < HOUR_MS),
  };
}
