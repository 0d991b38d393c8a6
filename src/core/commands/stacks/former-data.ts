// Remembers where the services of a removed stack have had their data. Its next deployment is compared with that, so an
// edit between `davit down` and `davit deploy` is checked like any other. Pure.

import { specOf } from "../../facts/services/current-version.ts";
import { isPresent } from "../../facts/services/present.ts";
import { dataMountsOf } from "../../facts/volumes/data-mounts.ts";
import { knownFoldersOf } from "../../facts/volumes/known-folders.ts";
import { deleteEntry, type FormerMounts, listOf, replaceList } from "../../model/lists.ts";
import type { StackSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import type { CommandOutcome } from "../base/command.ts";

/** Stacks come and go under new names, so only the newest entries are kept. */
const MAX_FORMER_SERVICES = 500;

/** An owner who deletes the stack's volumes means to begin afresh, so its host folders may then be gone too. */
export function afterStackRemoval<Result>(
  state: State,
  stack: string,
  deletesData: boolean,
  outcome: CommandOutcome<Result>,
): CommandOutcome<Result> {
  const added = [...state.service.values()]
    .filter((service) => service.stack === stack && isPresent(service) && service.oneOffSourceId === undefined)
    .map((service) => ({ stack, service: service.name, mounts: dataMountsOf(specOf(state, service)) }))
    .filter(({ mounts }) => mounts.length > 0 && !deletesData);
  const isOver = (one: FormerMounts): boolean =>
    one.stack === stack && (deletesData || added.some(({ service }) => service === one.service));
  const all = [...listOf(state, "formerMounts").filter((one) => !isOver(one)), ...added];
  const forgotten = knownFoldersOf(state).filter((folder) => deletesData && folder.stack === stack);
  const changes = [
    ...replaceList(state, "formerMounts", all.slice(-MAX_FORMER_SERVICES)),
    ...forgotten.map((folder) => deleteEntry("knownFolder", folder)),
  ];
  return { ...outcome, changes: [...outcome.changes, ...changes] };
}

export function afterDeployment<Result>(
  state: State,
  { name, services }: StackSpec,
  isWhole: boolean,
  outcome: CommandOutcome<Result>,
): CommandOutcome<Result> {
  const isOver = ({ stack, service }: FormerMounts): boolean =>
    stack === name && (isWhole || services.some((spec) => spec.name === service));
  const changes = listOf(state, "formerMounts")
    .filter(isOver)
    .map((one) => deleteEntry("formerMounts", one));
  return { ...outcome, changes: [...outcome.changes, ...changes] };
}
