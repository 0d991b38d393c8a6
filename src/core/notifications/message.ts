// Writes the notification message for a list of problem reports. The message is plain text and fits every channel (such
// as Discord or a webhook), so all channels get the same text. A last line says how many reports did not fit. Pure.

import type { NotificationView } from "#contract/monitoring/notifications.ts";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { FailureCause } from "#contract/services/services.ts";
import { withoutOutput } from "../facts/services/quoted-output.ts";
import type { Report } from "./due-reports.ts";
import type { TrackedProblem } from "./tracked-problems.ts";

/**
 * The limit for title and text together, in UTF-8 bytes. Discord takes 2,000 characters, which is the smallest limit of
 * all channels.
 */
const MAX_MESSAGE_BYTES = 1_900;
const MAX_HEADLINE_BYTES = 160;
/** The limit for a reason or a remedy. One report with both, and with its consequences, must fit into a message. */
const MAX_DETAIL_BYTES = 440;
const MAX_CONSEQUENCES_BYTES = 1_000;
/** Room for the words that mark a message as delayed. */
const DELAY_NOTE_BYTES = 100;
/** Room for the line that counts what was left out. */
const OMITTED_COUNT_LINE_BYTES = 60;
/** Standard Webhooks recommends bodies below 20 kB. */
const MAX_PROBLEM_LIST_BYTES = 14_000;

const PREFIX_BY_KIND = { new: "", flapping: "Flapping: ", changed: "", reminder: "Reminder: ", resolved: "Resolved: " };

/** The failure causes for which the container's logs may explain the failure. */
const CAUSES_WITH_OUTPUT: ReadonlySet<FailureCause> = new Set([
  "exit",
  "ended",
  "health_check",
  "not_listening",
  "slow_start",
  "update_paused",
]);

/** A problem as it appears in the body of a webhook request. */
type ProblemUpdate = Pick<ClusterProblem, "id" | "kind" | "severity" | "subject" | "summary" | "reason" | "remedy"> & {
  readonly status: Report["kind"];
  readonly startedAt: string;
  /** The ID of the node problem that causes this one. */
  readonly causedBy?: string;
};

export type Envelope = Pick<NotificationView, "id" | "createdAt"> & {
  /** The host name of the coordinator's machine. It distinguishes clusters that share a channel. */
  readonly coordinator: string;
};

export type Message = Envelope &
  Omit<NotificationView, "deliveries"> & {
    readonly problems: readonly ProblemUpdate[];
    /** The number of problems that did not fit into `problems`. */
    readonly omittedProblems: number;
  };

/** Returns the words before the headline, which say who sends a message. */
export function senderPrefix({ coordinator }: Envelope): string {
  return `davit on ${coordinator}: `;
}

export function testMessage(envelope: Envelope): Message {
  const text = "This channel works. davit reports problems of the cluster here, and their end.";
  return {
    ...envelope,
    kind: "test",
    severity: "info",
    title: `${senderPrefix(envelope)}test message`,
    text,
    problems: [],
    omittedProblems: 0,
  };
}

/** `reports` must not be empty, and the most important one must come first. */
export function composeMessage(envelope: Envelope, reports: readonly Report[]): Message {
  const updates = reports.flatMap(problemUpdates);
  const unresolved = updates.filter(({ status }) => status !== "resolved");
  const more = reports.length > 1 ? ` (and ${reports.length - 1} more)` : "";
  const title = `${senderPrefix(envelope)}${reports.slice(0, 1).map(reportHeadline).join("")}${more}`;
  const problems = takeWhileFits(updates, MAX_PROBLEM_LIST_BYTES, (update) => JSON.stringify(update));
  return {
    ...envelope,
    kind: unresolved.length === 0 ? "resolved" : "problem",
    severity: unresolved.some(({ severity }) => severity === "error")
      ? "error"
      : unresolved.length > 0
        ? "warning"
        : "info",
    title,
    text: composeText(reports, MAX_MESSAGE_BYTES - byteLength(title) - OMITTED_COUNT_LINE_BYTES - DELAY_NOTE_BYTES),
    problems,
    omittedProblems: updates.length - problems.length,
  };
}

/** Describes the first reports in full, then adds the headlines of as many others as fit. */
function composeText(reports: readonly Report[], maxBytes: number): string {
  const headlines = reports.map(reportHeadline);
  const roomForHeadlines = Math.min(byteLength(headlines.slice(1).join("\n\n")), maxBytes / 4);
  const described = reports.map((report) => describeReport(report, maxBytes - roomForHeadlines));
  const fullDescriptions = described.slice(
    0,
    Math.max(1, takeWhileFits(described, maxBytes - roomForHeadlines, String).length),
  );
  const shownHeadlines = takeWhileFits(
    headlines.slice(fullDescriptions.length),
    maxBytes - byteLength(fullDescriptions.join("\n\n")),
    String,
  );
  const omitted = reports.length - fullDescriptions.length - shownHeadlines.length;
  const rest = [...shownHeadlines, ...(omitted === 0 ? [] : [`and ${omitted} more: run \`davit status\``])];
  return [...fullDescriptions, ...(rest.length === 0 ? [] : [rest.join("\n")])].join("\n\n");
}

function describeReport(report: Report, maxBytes: number): string {
  const { kind, entry: trackedProblem, consequences } = report;
  const { reason, remedy } = trackedProblem.problem;
  const startTime = formatTime(trackedProblem.startedAt);
  const lines =
    kind === "resolved"
      ? [
          reportHeadline(report),
          `This is over. It lasted from ${startTime} to ${formatTime(trackedProblem.endedAt ?? trackedProblem.startedAt)}.`,
          ...logsHint(trackedProblem),
        ]
      : [
          reportHeadline(report),
          `Since: ${startTime}`,
          ...(reason === "" ? [] : [`Reason: ${oneLine(withoutOutput(reason), MAX_DETAIL_BYTES)}`]),
          `Remedy: ${oneLine(remedy, MAX_DETAIL_BYTES)}`,
          ...logsHint(trackedProblem),
          ...(kind === "flapping" ? [flappingNote(trackedProblem)] : []),
        ];
  if (consequences.length === 0) return lines.join("\n");
  lines.push(kind === "resolved" ? "These have ended, too:" : "As a result (`davit status` has their remedies):");
  const roomBytes = Math.min(
    MAX_CONSEQUENCES_BYTES,
    maxBytes - byteLength(lines.join("\n")) - OMITTED_COUNT_LINE_BYTES,
  );
  const listed = takeWhileFits(
    consequences.map(({ problem }) => `- ${headline(problem)}`),
    roomBytes,
    String,
  );
  const omitted = consequences.length - listed.length;
  return [...lines, ...listed, ...(omitted === 0 ? [] : [`- and ${omitted} more`])].join("\n");
}

export function formatTime(time: string): string {
  return `${time.slice(0, "2026-01-31T00:00".length).replace("T", " ")} UTC`;
}

/** Names a command that still shows the output of a failed container hours later. */
function logsHint({ problem, logsSince }: TrackedProblem): readonly string[] {
  const hasOutput =
    problem.kind === "service_rolled_back" ||
    (problem.kind === "service_degraded" && CAUSES_WITH_OUTPUT.has(problem.cause));
  if (!hasOutput || logsSince === undefined) return [];
  return [
    oneLine(
      `Logs: \`davit service logs --since ${logsSince.replace(/\.\d+Z$/, "Z")} ${problem.subject.name}\``,
      MAX_HEADLINE_BYTES,
    ),
  ];
}

function flappingNote({ isPresent, occurrences, recentReportsMs }: TrackedProblem): string {
  const count = occurrences.length + Number(isPresent);
  const history =
    recentReportsMs.length > 0 ? "It has returned within an hour" : `It has occurred ${count} times in 30 minutes`;
  return `${history}. davit reports its end when it has settled, which can take an hour.`;
}

function reportHeadline({ kind, entry }: Report): string {
  const { summary } = (kind === "resolved" ? entry.reported : undefined) ?? entry.problem;
  return `${PREFIX_BY_KIND[kind]}${headline({ ...entry.problem, summary })}`;
}

function headline({ subject, summary }: ClusterProblem): string {
  return oneLine(`${subject.kind} ${subject.name} ${summary}`, MAX_HEADLINE_BYTES);
}

function problemUpdates({ kind: status, entry, consequences }: Report): readonly ProblemUpdate[] {
  const updateOf = ({ problem, startedAt }: TrackedProblem): ProblemUpdate => {
    const { id, kind, severity, subject, summary } = problem;
    const reason = oneLine(withoutOutput(problem.reason), MAX_DETAIL_BYTES);
    const remedy = oneLine(problem.remedy, MAX_DETAIL_BYTES);
    return { id, kind, severity, subject, summary, reason, remedy, status, startedAt };
  };
  return [updateOf(entry), ...consequences.map((other) => ({ ...updateOf(other), causedBy: entry.problem.id }))];
}

/** Returns the first items whose texts fit into `maxBytes`, counting two bytes for a separator after each. */
function takeWhileFits<Item>(
  items: readonly Item[],
  maxBytes: number,
  textOf: (item: Item) => string,
): readonly Item[] {
  let usedBytes = 0;
  const end = items.findIndex((item) => (usedBytes += byteLength(textOf(item)) + 2) > maxBytes);
  return end === -1 ? items : items.slice(0, end);
}

/**
 * Makes one line of a text that users or programs have supplied. Line breaks and control characters become spaces, so
 * that the text cannot pass for another problem or for a header.
 */
function oneLine(text: string, maxBytes: number): string {
  const line = maskPasswords(text)
    .toWellFormed()
    .replace(/[\p{Cc}\p{Bidi_Control}\s]+/gu, " ")
    .trim();
  if (byteLength(line) <= maxBytes) return line;
  const { read } = new TextEncoder().encodeInto(line, new Uint8Array(maxBytes - byteLength("…")));
  return `${line.slice(0, read)}…`;
}

/** A reason can quote the errors of Docker and restic, which may have the address of a registry or repository. */
function maskPasswords(text: string): string {
  return text
    .replace(/(:\/\/[^\s:/@]*:)\S*@/g, "$1***@")
    .replace(/((?:password|passwd|pwd|secret|token|_key)=)("[^"]*"|'[^']*'|[^\s&;]+)/gi, "$1***");
}

function byteLength(text: string): number {
  return new TextEncoder().encode(text).length;
}
