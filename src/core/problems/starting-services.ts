// Finds the services that should run and have no healthy task, although nothing has failed. Every start passes through
// this state, so it is only shown: it makes no event and no notification. One that lasts becomes `slow_start`. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { isJobMode } from "../model/services/service-spec.ts";
import { createProblem, subjectOf } from "./problem.ts";

export function startingProblems(service: ServiceView, tasks: readonly TaskView[]): readonly ClusterProblem[] {
  const { name, mode, desired, healthy, completed = 0, problem } = service;
  if (problem !== undefined || isJobMode(mode) || healthy > 0 || completed >= desired) return [];
  const wanted = tasks.filter((task) => task.desired === "running" && task.state !== "complete");
  const task = wanted.find(({ reason }) => reason !== "") ?? wanted[0];
  return [
    createProblem(subjectOf("service", service), {
      kind: "service_starting",
      severity: "warning",
      summary: "has no healthy task yet",
      reason: task === undefined ? "" : `${task.name}: ${task.reason || "it is starting"}`,
      remedy: `Wait for it with \`davit status --wait\`. If it takes too long, read the logs (\`davit service logs ${name}\`).`,
    }),
  ];
}

/**
 * Returns the problems that are recorded and reported, and the IDs of the starting services. The earlier problems of
 * such a service do not count as ended, because it does not work yet.
 */
export function separateStarts(all: readonly ClusterProblem[]): {
  readonly problems: readonly ClusterProblem[];
  readonly startingIds: readonly string[];
} {
  const { starts = [], problems = [] } = Object.groupBy(all, ({ kind }) =>
    kind === "service_starting" ? "starts" : "problems",
  );
  return { problems, startingIds: starts.map(({ subject }) => subject.id) };
}
