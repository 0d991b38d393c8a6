// Builds a problem (an entry that `davit status` lists) from its subject and its details. The ID stays the same while
// the problem lasts.

import type { ClusterProblem } from "#contract/monitoring/status.ts";

export type Subject = ClusterProblem["subject"];

type DetailsOf<Problem> = Problem extends unknown ? Omit<Problem, "id" | "subject"> : never;
export type ProblemDetails = DetailsOf<ClusterProblem>;

export function subjectOf(kind: Subject["kind"], { id, name, stack }: Omit<Subject, "kind">): Subject {
  return { kind, id, name, ...(stack === undefined ? {} : { stack }) };
}

/** `variant` distinguishes several problems of the same kind on one subject. */
export function createProblem(subject: Subject, details: ProblemDetails, variant?: string): ClusterProblem {
  const id = [details.kind, subject.id, ...(variant === undefined ? [] : [variant])].join(":");
  return { id, subject, ...details };
}
