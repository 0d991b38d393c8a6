// Finds a record by name, ID or unique ID prefix. A name takes precedence over a prefix. Name prefixes never match, so
// that a mistyped name cannot select another record. Pure.

import { closestMatch, didYouMean } from "../../base/closest-match.ts";
import { DavitError } from "../../base/errors.ts";
import { taskName } from "../../facts/services/tasks.ts";
import type { Service, Task } from "../../model/records.ts";
import type { State } from "../../model/world.ts";

/**
 * The minimum length of an ID prefix. A shorter text is treated as a mistyped name. With four characters, the chance of
 * matching a wrong record is one in 1.7 million.
 */
const MIN_PREFIX_LENGTH = 4;
/** The maximum number of matches that are listed for an ambiguous prefix. */
const MAX_LISTED_CANDIDATES = 8;
/** The maximum number of full names that are suggested for a short service name. */
const MAX_SUGGESTIONS = 3;

type Named = { readonly id: string; readonly name: string };

/**
 * Finds exactly one record. Throws `not_found`, or `ambiguous` with the matches. `noun` names the record kind in
 * messages, for example "service".
 */
export function findByNameOrId<Found extends Named>(noun: string, records: Iterable<Found>, ref: string): Found {
  const byPrefix: Found[] = [];
  const byName: Found[] = [];
  const names: string[] = [];
  for (const record of records) {
    names.push(record.name);
    if (record.id === ref) return record;
    if (record.name === ref) byName.push(record);
    else if (ref.length >= MIN_PREFIX_LENGTH && record.id.startsWith(ref)) byPrefix.push(record);
  }
  const candidates = byName.length > 0 ? byName : byPrefix;
  const [first] = candidates;
  if (first === undefined) {
    throw new DavitError("not_found", `there is no ${noun} '${ref}'${didYouMean(...suggestNames(ref, names))}`, {
      hint: `list the ${noun}s: ${listCommandFor(noun)}`,
    });
  }
  if (candidates.length > 1) throw ambiguousError(noun, ref, candidates);
  return first;
}

/** Suggests the full names for a short Compose name (shop_db for db), or else the closest name. */
function suggestNames(ref: string, names: readonly string[]): readonly string[] {
  const fullNames = names.filter((name) => name.endsWith(`_${ref}`));
  if (fullNames.length > 0 && fullNames.length <= MAX_SUGGESTIONS) return fullNames.toSorted();
  const closest = closestMatch(ref, names);
  return closest === undefined ? [] : [closest];
}

/** Returns the CLI command that lists records of a kind. */
function listCommandFor(noun: string): string {
  if (noun === "task") return "`davit ps --all`";
  if (noun === "config" || noun === "network") return `\`davit docker ${noun} ls\``;
  if (noun === "removed node") return "`davit node ls`";
  return `\`davit ${noun} ls\``;
}

function ambiguousError(noun: string, ref: string, candidates: readonly Named[]): DavitError {
  const listed = candidates
    .slice(0, MAX_LISTED_CANDIDATES)
    .map((record) => ({ where: record.id, message: record.name }));
  const omittedCount = candidates.length - listed.length;
  return new DavitError(
    "ambiguous",
    `'${ref}' matches ${candidates.length} ${noun}s${omittedCount > 0 ? `; ${listed.length} are shown` : ""}`,
    {
      hint: "use more characters of the ID",
      details: listed,
    },
  );
}

/** Finds a service by `<stack>_<service>`, ID or ID prefix. `noun` is used in error messages. */
export function resolveService(state: State, ref: string, noun: "service" | "job" = "service"): Service {
  return findByNameOrId(noun, state.service.values(), ref);
}

/**
 * Finds a task by ID, ID prefix or name (`shop_web.2`). If several tasks have that name, those that should be running
 * are preferred, and the newest is chosen.
 */
export function resolveTask(state: State, ref: string): Task {
  const exactMatch = state.task.get(ref);
  if (exactMatch !== undefined) return exactMatch;
  const tasksWithName = [...state.task.values()].filter((task) => taskName(task, state) === ref);
  const [bestMatch] = tasksWithName.sort(
    (a, b) =>
      Number(b.desired === "running") - Number(a.desired === "running") ||
      b.createdAtMs - a.createdAtMs ||
      (a.id < b.id ? -1 : 1),
  );
  if (bestMatch !== undefined) return bestMatch;
  const found = findByNameOrId(
    "task",
    [...state.task.values()]
      .filter((task) => task.id.startsWith(ref))
      .map((task) => ({ id: task.id, name: taskName(task, state), task })),
    ref,
  );
  return found.task;
}
