// Decides which ongoing and resolved problems are due for a notification. The rules prevent false alarms and floods:
// a problem must last for a while, problems that a node's problem causes (its consequences) are listed under that
// problem, and a problem that comes and goes (is flapping) is reported at most three times an hour. The rules read only
// typed fields, never message texts. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { HOUR_MS, MINUTE_MS, durationWithoutNodeFailureMs, type TrackedProblem } from "./tracked-problems.ts";

/**
 * How long a problem must last before it is reported, and be gone before it is reported as resolved. A failover takes
 * much less time, so it triggers no report.
 */
const DEFAULT_DELAY_MS = MINUTE_MS;
const DELAY_MS_BY_KIND: Partial<Record<ClusterProblem["kind"], number>> = {
  // These are final results, so they are reported at once.
  job_failed: 0,
  service_rolled_back: 0,
  volume_backup_failed: 0,
  // These problems are listed only after their cause has lasted ten minutes, so they need no further delay.
  service_at_maximum: 0,
  service_without_room: 0,
  service_load_unknown: 0,
  // This is listed only after a minute of errors.
  service_answers_errors: 0,
  // Users cause these on purpose, and need a message only if they forget them.
  service_in_maintenance: HOUR_MS,
  node_agent_outdated: HOUR_MS,
  // davit usually ends this by itself, after five minutes.
  service_on_one_node: HOUR_MS,
};
/** After a deployment or a restart of the coordinator, it takes two minutes to see that a route still fails. */
const ERRORS_RESOLVED_DELAY_MS = 3 * MINUTE_MS;
/** How long a flapping problem must be gone before its end is reported. */
const FLAPPING_RESOLVED_DELAY_MS = 10 * MINUTE_MS;
/** A problem that is always too short for a message is flapping if it has occurred this often. */
const MIN_FLAPPING_OCCURRENCES = 3;
/** A flapping problem that lasts this long without a break is reported as a lasting one. */
const FLAPPING_BECOMES_LASTING_MS = 5 * MINUTE_MS;
/**
 * How long a flapping report stays due after an occurrence. This is longer than the time for which a due report waits
 * to share a message with later reports.
 */
const FLAPPING_REPORT_WINDOW_MS = 20_000;
const MAX_REPORTS_PER_HOUR = 3;
const REMINDER_INTERVAL_MS = 24 * HOUR_MS;

/** `changed` means that a reported problem has become an error, or has outlasted the node problem that caused it. */
type ReportKind = "new" | "flapping" | "changed" | "reminder" | "resolved";

export type Report = {
  readonly kind: ReportKind;
  readonly entry: TrackedProblem;
  /** The problems that a node's problem causes. In a "resolved" report, only those that have ended too. */
  readonly consequences: readonly TrackedProblem[];
};

/** Returns the reports that are due. Resolved problems come last. */
export function dueReports(tracked: readonly TrackedProblem[], nowMs: number): readonly Report[] {
  const causes = findCauses(tracked);
  const causeOf = ({ isPresent, problem, reported }: TrackedProblem): TrackedProblem | undefined =>
    causes.get((isPresent ? problem.causedByNode?.id : reported?.causeNodeId) ?? "");
  const consequencesByCause = Map.groupBy(tracked, causeOf);
  const reports = tracked.flatMap((entry): readonly Report[] => {
    const kind = dueKind(entry, nowMs);
    const cause = causeOf(entry);
    if (kind === undefined) return [];
    const isIndependent = entry.reported === undefined && hasPersistedIndependently(entry, nowMs);
    if (cause !== undefined && !isIndependent && !isUnreportedErrorConsequence(entry, cause)) return [];
    const consequences = consequencesByCause.get(entry) ?? [];
    // The end of a problem keeps moving to the present while its service is still starting.
    const hasEnded = ({ isPresent, sinceMs }: TrackedProblem): boolean => !isPresent && sinceMs < nowMs;
    return [
      {
        kind,
        entry,
        consequences: consequences.filter((one) => (kind === "resolved" ? hasEnded(one) : one.isPresent)),
      },
    ];
  });
  const listedConsequences = new Set(reports.flatMap(({ consequences }) => consequences));
  return alternateStacks(reports.filter(({ entry }) => !listedConsequences.has(entry))).sort(
    (a, b) => Number(a.kind === "resolved") - Number(b.kind === "resolved"),
  );
}

/**
 * Puts the first problem of every stack before the second of any, so that one stack cannot fill a message. Errors stay
 * before warnings.
 */
function alternateStacks(reports: readonly Report[]): Report[] {
  const groups = Map.groupBy(reports, ({ kind, entry: { problem } }) =>
    [kind === "resolved", problem.severity, problem.subject.stack ?? `/${problem.id}`].join(),
  );
  const turns = new Map([...groups.values()].flatMap((group) => group.map((report, turn) => [report, turn] as const)));
  const rankOf = (report: Report): number =>
    (report.entry.problem.severity === "error" ? 0 : reports.length) + (turns.get(report) ?? 0);
  return reports.toSorted((a, b) => rankOf(a) - rankOf(b));
}

/** Returns, by node ID, the problem under which the node's consequences are listed. */
function findCauses(tracked: readonly TrackedProblem[]): ReadonlyMap<string, TrackedProblem> {
  const candidates = tracked.filter(
    (entry) =>
      entry.problem.subject.kind === "node" &&
      (entry.problem.severity === "error" || entry.problem.kind === "node_down") &&
      (entry.isPresent || entry.reported !== undefined) &&
      !isMuted(entry),
  );
  // The first candidate of a node wins, because present problems come first.
  return new Map(candidates.toReversed().map((entry) => [entry.problem.subject.id, entry]));
}

/** A problem that persisted while no node failure explained it has its own cause, even if its node fails later. */
function hasPersistedIndependently(entry: TrackedProblem, nowMs: number): boolean {
  return entry.isPresent && durationWithoutNodeFailureMs(entry, nowMs) >= DEFAULT_DELAY_MS;
}

/** Whether a consequence is an error that began after its cause was reported, so that no message has mentioned it. */
function isUnreportedErrorConsequence(
  { isPresent, problem, reported }: TrackedProblem,
  cause: TrackedProblem,
): boolean {
  return (
    isPresent && problem.severity === "error" && reported?.severity !== "error" && cause.reported?.isFlapping === false
  );
}

/** A node that is confirmed dead needs no report, because the user who confirmed that already knows. */
function isMuted({ problem }: TrackedProblem): boolean {
  return problem.kind === "node_down" && problem.presence === "confirmed dead";
}

function dueKind(entry: TrackedProblem, nowMs: number): ReportKind | undefined {
  const { isPresent, reported } = entry;
  if (reported !== undefined && !isPresent) return isResolvedReportDue(entry, nowMs) ? "resolved" : undefined;
  if (isMuted(entry)) return undefined;
  if (reported === undefined) return firstReportKind(entry, nowMs);
  const isLasting = nowMs - entry.sinceMs >= FLAPPING_BECOMES_LASTING_MS;
  if (reported.isFlapping && isLasting && entry.recentReportsMs.length < MAX_REPORTS_PER_HOUR) return "new";
  const hasLasted = (sinceMs: number | undefined): boolean => nowMs - (sinceMs ?? nowMs) >= DEFAULT_DELAY_MS;
  if (reported.severity === "warning" && hasLasted(entry.errorSinceMs)) return "changed";
  if (reported.causeNodeId !== undefined && entry.problem.causedByNode === undefined && hasLasted(entry.sinceMs))
    return "changed";
  return nowMs - reported.atMs >= REMINDER_INTERVAL_MS ? "reminder" : undefined;
}

function delayMsOf(problem: ClusterProblem): number {
  // A problem caused by a node may disappear when the node recovers.
  if (problem.causedByNode !== undefined) return DEFAULT_DELAY_MS;
  if (problem.kind === "service_degraded" && problem.hasFailedUpdate === true) return 0;
  return DELAY_MS_BY_KIND[problem.kind] ?? DEFAULT_DELAY_MS;
}

function firstReportKind(entry: TrackedProblem, nowMs: number): ReportKind | undefined {
  const { problem, isPresent, sinceMs, occurrences, recentReportsMs } = entry;
  const delayMs = delayMsOf(problem);
  if (isPresent && nowMs - sinceMs >= delayMs) return recentReportsMs.length === 0 ? "new" : "flapping";
  const totalMs = occurrences.reduce((sum, { durationMs }) => sum + durationMs, 0);
  const isRecent = isPresent || nowMs - sinceMs < FLAPPING_REPORT_WINDOW_MS;
  return isRecent && occurrences.length >= MIN_FLAPPING_OCCURRENCES && totalMs >= delayMs ? "flapping" : undefined;
}

/**
 * A resolution is reported only as the first or second message of an hour. That leaves the third for a recurrence, so
 * the hourly limit never delays the report of a problem.
 */
function isResolvedReportDue({ problem, sinceMs, reported, recentReportsMs }: TrackedProblem, nowMs: number): boolean {
  const usualDelayMs = problem.kind === "service_answers_errors" ? ERRORS_RESOLVED_DELAY_MS : DEFAULT_DELAY_MS;
  const delayMs = reported?.isFlapping === true ? FLAPPING_RESOLVED_DELAY_MS : usualDelayMs;
  return nowMs - sinceMs >= delayMs && recentReportsMs.length < MAX_REPORTS_PER_HOUR - 1;
}

/** Records in the entries that a message with these reports was created. */
export function markReported(
  tracked: readonly TrackedProblem[],
  reports: readonly Report[],
  nowMs: number,
): readonly TrackedProblem[] {
  const updated = new Map<TrackedProblem, TrackedProblem>();
  for (const { kind, entry, consequences } of reports) {
    const countsTowardHourlyLimit = kind === "new" || kind === "flapping" || kind === "resolved";
    const recentReportsMs = countsTowardHourlyLimit ? [...entry.recentReportsMs, nowMs] : entry.recentReportsMs;
    updated.set(entry, { ...afterReport(entry, kind, nowMs), recentReportsMs });
    for (const consequence of consequences)
      updated.set(consequence, afterReport(consequence, kind === "resolved" ? kind : "new", nowMs));
  }
  return tracked.map((entry) => updated.get(entry) ?? entry);
}

function afterReport(entry: TrackedProblem, kind: ReportKind, nowMs: number): TrackedProblem {
  const { problem, reported } = entry;
  if (kind === "resolved") return { ...entry, reported: undefined, occurrences: [] };
  return {
    ...entry,
    reported: {
      atMs: nowMs,
      summary: problem.summary,
      severity: reported?.severity === "error" ? "error" : problem.severity,
      isFlapping: kind === "flapping" || (kind === "changed" && reported?.isFlapping === true),
      causeNodeId: hasPersistedIndependently(entry, nowMs) ? undefined : problem.causedByNode?.id,
    },
  };
}
