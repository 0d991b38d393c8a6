// Prepares problems and warnings for display. It drops errors that are only a consequence of a failed variable
// interpolation. A problem in a YAML anchor is reported only once, even if the anchor is used many times. If unset
// variables caused a bad value, the message names them. Pure.

import type { ProblemCauses } from "./tree/interpolate.ts";
import { locationKey, type Problem, renderProblem, sortProblems } from "./tree/node.ts";

/** The maximum number of problems (or warnings) that are listed individually. */
const MAX_PROBLEMS = 500;

/** Returns the problems to display: sorted, annotated with likely causes, and limited to MAX_PROBLEMS. */
export function reportedProblems(problems: readonly Problem[], causes: ProblemCauses): readonly Problem[] {
  const annotatedProblems = problems
    .filter((problem) => !isFollowUpError(problem, causes))
    .map((problem) => withUnicodeSpaceHint(withUnsetVariablesHint(problem, causes), causes));
  return reportedWarnings(annotatedProblems);
}

/** Returns the warnings to display: sorted and limited to MAX_PROBLEMS. */
export function reportedWarnings(warnings: readonly Problem[]): readonly Problem[] {
  return truncate(sortProblems(mergeAnchorDuplicates(warnings)));
}

/** Formats warnings as lines. Warnings with the same message become one line, which shows the first location. */
export function renderWarnings(warnings: readonly Problem[]): readonly string[] {
  return [...Map.groupBy(mergeEmptyFolders(warnings), ({ message }) => message).values()].flatMap((group) => {
    const [first] = group;
    if (first === undefined) return [];
    const otherCount = group.length - 1;
    return `${renderProblem(first)}${otherCount === 0 ? "" : ` (and ${otherCount} more of the same)`}`;
  });
}

/** Folders without files are usual in a new project. One warning remains, for a user who expected them to hold data. */
function mergeEmptyFolders(warnings: readonly Problem[]): readonly Problem[] {
  const group = warnings.filter(({ emptyFolder }) => emptyFolder !== undefined);
  if (group.length < 2) return warnings;
  const sources = group.map(({ emptyFolder }) => `'${emptyFolder}'`).join(", ");
  const message = `${sources} have no files here, so their volumes are empty at the first deploy`;
  return warnings.flatMap((warning) => {
    if (warning === group[0]) return { ...warning, path: "", message };
    return group.includes(warning) ? [] : warning;
  });
}

/** Whether the problem only follows from a failed interpolation, which leaves the value empty. */
function isFollowUpError(problem: Problem, { interpolationErrors }: ProblemCauses): boolean {
  if (interpolationErrors.size === 0 || interpolationErrors.has(problem)) return false;
  const location = locationKey(problem.at);
  for (const { at, path } of interpolationErrors)
    if (locationKey(at) === location || path === problem.path || parentOf(path) === problem.path) return true;
  return false;
}

function parentOf(path: string): string {
  return path.replace(/(\.[^.[]*|\[\d+\])$/, "");
}

function withUnsetVariablesHint(problem: Problem, { unsetVariables, interpolationErrors }: ProblemCauses): Problem {
  const names = unsetVariables.get(locationKey(problem.at));
  if (names === undefined || interpolationErrors.has(problem)) return problem;
  return { ...problem, message: `${problem.message} (${names.join(", ")} ${names.length > 1 ? "are" : "is"} not set)` };
}

/**
 * Adds a note to the message if the problem's line contains a Unicode space that looks like a normal space. Such a
 * space is usually the cause.
 */
function withUnicodeSpaceHint(problem: Problem, { unicodeSpaces: spaces }: ProblemCauses): Problem {
  const cause = spaces.get(problem.at.file)?.get(problem.at.line);
  return cause === undefined ? problem : { ...problem, message: `${cause} (${problem.message})` };
}

/**
 * Merges equal problems from several uses of one YAML anchor. The merged problem points to a key that uses the anchor,
 * rather than to the `x-` extension field that defines it.
 */
function mergeAnchorDuplicates(problems: readonly Problem[]): readonly Problem[] {
  const groups = Map.groupBy(problems, ({ at, message }) => `${locationKey(at)} ${message}`);
  return [...groups.values()].flatMap((group) => {
    const uses = group.filter(({ path }) => !path.startsWith("x-"));
    const [first] = sortProblems(uses.length > 0 ? uses : group);
    const otherCount = new Set(uses.map(({ path }) => path)).size - 1;
    if (first === undefined || otherCount < 1) return first ?? [];
    return {
      ...first,
      message: `${first.message} (and in ${otherCount} more of the places that use this YAML anchor)`,
    };
  });
}

/** Cuts the list at MAX_PROBLEMS, because a broken file can have thousands of problems. */
function truncate(problems: readonly Problem[]): readonly Problem[] {
  const firstOmitted = problems[MAX_PROBLEMS];
  if (firstOmitted === undefined) return problems;
  const message = `and ${problems.length - MAX_PROBLEMS} more, from here on`;
  return [...problems.slice(0, MAX_PROBLEMS), { at: firstOmitted.at, path: "", message }];
}
