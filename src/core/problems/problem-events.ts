// Turns the start and end of problems into events, so that users can read about a problem after it has ended.
// The `subject` of such an event has the problem's ID, and the name of the affected object, such as a service. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { EventDraft } from "../model/records.ts";
import { separateStarts } from "./starting-services.ts";

/** The event `problem.started` of each problem that has not ended, by the problem's ID. */
export type OpenProblems = ReadonlyMap<string, EventDraft>;

/** Returns the open problems after these events, which must be sorted oldest first. */
export function applyProblemEvents(before: OpenProblems, events: readonly EventDraft[]): OpenProblems {
  const open = new Map(before);
  for (const event of events) {
    if (event.type === "problem.started") open.set(event.subject.id, event);
    else if (event.type === "problem.ended") open.delete(event.subject.id);
  }
  return open;
}

export function problemEvents(open: OpenProblems, all: readonly ClusterProblem[]): readonly EventDraft[] {
  const { problems, startingIds } = separateStarts(all);
  const currentIds = new Set(problems.map(({ id }) => id));
  // While a node is down, davit cannot observe the node's other problems, so they do not count as ended.
  const downNodeIds = problems.flatMap(({ kind, subject }) => (kind === "node_down" ? [subject.id] : []));
  const unobservedIds = new Set([...downNodeIds, ...startingIds]);
  const ended = [...open.values()].filter(
    ({ subject, data }) => !currentIds.has(subject.id) && !unobservedIds.has(String(data?.["subjectId"])),
  );
  return [...ended.map(endEvent), ...problems.filter(({ id }) => !open.has(id)).map(startEvent)];
}

function startEvent({ id, kind, severity, subject, summary, reason }: ClusterProblem): EventDraft {
  const title = `${subject.kind} ${subject.name} ${summary}`;
  return {
    type: "problem.started",
    subject: { kind: "problem", id, name: subject.name },
    message: reason === "" ? title : `${title}: ${reason}`,
    data: { kind, severity, subjectId: subject.id, title },
  };
}

function endEvent(start: EventDraft): EventDraft {
  return { ...start, type: "problem.ended", message: `resolved: ${start.data?.["title"]}` };
}
