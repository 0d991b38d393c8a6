// Records the project that a stack is deployed from. It is a record of its own, so it changes no service, and it
// outlasts the services for as long as the stack has volumes. Pure.

import type { StackInputs, StackProject, StackSpec } from "#contract/services/service-spec.ts";
import type { RecordedProjectView } from "#contract/services/stacks.ts";
import { deepEqual } from "../../base/canonical.ts";
import { optionalField } from "../../base/optional-field.ts";
import { relationOf } from "../../facts/stacks/stack-projects.ts";
import { type ListEntries, listOf, replaceList } from "../../model/lists.ts";
import type { State } from "../../model/world.ts";
import type { Command } from "../base/command.ts";

export function recordedProjectOf(state: State, stack: string): RecordedProjectView | undefined {
  const recorded = projectsOfExistingStacks(state).find((entry) => entry.stack === stack);
  return recorded && { ...recorded.project, ...optionalField("inputs", recorded.inputs) };
}

/** Makes a deployment record its project and its inputs. An existing stack keeps what the deployment leaves out. */
export function withProject<Result>(spec: StackSpec, isPartial: boolean, deploy: Command<Result>): Command<Result> {
  const { name: stack, project, inputs } = spec;
  return (state, context) => {
    const outcome = deploy(state, { ...context, builds: inputs?.builds });
    const existing = projectsOfExistingStacks(state);
    const recorded = existing.find((entry) => entry.stack === stack);
    // The services that a partial deployment leaves alone still have the values of the recorded files.
    const env = recorded?.inputs?.env;
    const keepsEnv = isPartial && env !== undefined && !deepEqual(env.files, inputs?.env?.files);
    const next = project && {
      stack,
      project: recorded !== undefined && isRecorded(recorded.project, project) ? recorded.project : project,
      ...optionalField("inputs", mergeInputs(state, spec, recorded?.inputs, keepsEnv ? { ...inputs, env } : inputs)),
    };
    const stackProjects =
      next === undefined || deepEqual(recorded, next)
        ? existing
        : [...existing.filter((entry) => entry !== recorded), next];
    return { ...outcome, changes: [...outcome.changes, ...replaceList(state, "stackProject", stackProjects)] };
  };
}

/** A build is kept for as long as a stored version has its image. */
function mergeInputs(
  state: State,
  { name: stack, services }: StackSpec,
  recorded: StackInputs | undefined,
  sent: StackInputs | undefined,
): StackInputs | undefined {
  if (sent === undefined) return recorded;
  const specs = [...state.serviceVersion.values()].map(({ spec }) => spec).filter((spec) => spec.stack === stack);
  const images = new Set([...specs, ...services].map(({ template }) => template.container.image));
  const builds = [...(recorded?.builds ?? []), ...(sent.builds ?? [])].filter(({ image }) => images.has(image));
  return { ...recorded, ...sent, builds: [...new Map(builds.map((entry) => [entry.image, entry])).values()] };
}

/** Another checkout does not replace the record, because the record of one fork would not match other forks. */
function isRecorded(recorded: StackProject, project: StackProject): boolean {
  return recorded.git?.remotes[0] === undefined
    ? deepEqual(recorded, project)
    : relationOf(recorded, project) === "same";
}

function projectsOfExistingStacks(state: State): readonly ListEntries["stackProject"][] {
  const stacks = new Set([...state.service.values(), ...state.volume.values()].map(({ stack }) => stack));
  return listOf(state, "stackProject").filter(({ stack }) => stacks.has(stack));
}
