// Records the project that a stack is deployed from. The cluster's record holds it, so it changes no service, and it
// outlasts the services for as long as the stack has volumes. Pure.

import type { StackProject } from "../../../contract/service-spec.ts";
import { clusterAfter, clusterOf } from "../../facts/nodes.ts";
import { relationOf } from "../../facts/stack-projects.ts";
import { deepEqual } from "../../model/canonical.ts";
import type { Cluster } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import type { Command } from "../command.ts";

export function recordedProjectOf(state: State, stack: string): StackProject | undefined {
  return projectsOfExistingStacks(state).find((entry) => entry.stack === stack)?.project;
}

/** Makes a deployment record its project. Without `project`, an existing stack keeps the one that it has. */
export function withProject<Result>(
  stack: string,
  project: StackProject | undefined,
  deploy: Command<Result>,
): Command<Result> {
  return (state, context) => {
    const outcome = deploy(state, context);
    const existing = projectsOfExistingStacks(state);
    const stackProjects =
      project === undefined || isRecorded(recordedProjectOf(state, stack), project)
        ? existing
        : [...existing.filter((entry) => entry.stack !== stack), { stack, project }];
    const cluster = clusterAfter(state, outcome.changes);
    if (deepEqual(cluster.stackProjects ?? [], stackProjects)) return outcome;
    return {
      ...outcome,
      changes: [...outcome.changes, { op: "put", kind: "cluster", record: { ...cluster, stackProjects } }],
    };
  };
}

/** Another checkout does not replace the record, because the record of one fork would not match other forks. */
function isRecorded(recorded: StackProject | undefined, project: StackProject): boolean {
  return recorded?.git?.remotes[0] === undefined
    ? deepEqual(recorded, project)
    : relationOf(recorded, project) === "same";
}

function projectsOfExistingStacks(state: State): NonNullable<Cluster["stackProjects"]> {
  const stacks = new Set([...state.service.values(), ...state.volume.values()].map(({ stack }) => stack));
  return (clusterOf(state).stackProjects ?? []).filter(({ stack }) => stacks.has(stack));
}
