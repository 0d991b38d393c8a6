// Tells from which kept Compose file each service of a stack comes. After a rollback or a deployment of only some
// services, that is not the newest file, or not the same one for all. Pure.

import type { ServiceOrigin } from "../../model/deployment.ts";
import type { Service } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { finalVersionOf, type History } from "../cluster/deployments.ts";

type VersionOf = Pick<Service, "id" | "version">;

/** Returns the origin of this version or, if another command has made it, that of the version before. */
export function originOf(history: History, { id, version }: VersionOf): ServiceOrigin | undefined {
  const entries = history.flatMap(({ services }) => services.filter((one) => one.id === id));
  const exact = (wanted: number): ServiceOrigin | undefined =>
    entries.findLast(({ origin }) => origin?.version === wanted)?.origin;
  const last = entries.findLast(({ origin }) => origin !== undefined);
  return exact(version) ?? (last && (exact(finalVersionOf(last)) ?? last.origin));
}

/**
 * Returns the origins by service ID, those of the main file first. An unchanged service comes from several files. It
 * counts for the one that describes the stack best, so that a stack has one file again after a rollback.
 */
export function chooseOrigins(history: History, services: readonly VersionOf[]): ReadonlyMap<string, ServiceOrigin> {
  const recorded = history.flatMap((deployment) =>
    deployment.services.flatMap(({ id, origin }) => (origin === undefined ? [] : { id, origin })),
  );
  const origins = new Map<string, ServiceOrigin>(
    services.flatMap((service) => {
      const origin = originOf(history, service);
      return origin === undefined ? [] : [[service.id, origin] as const];
    }),
  );
  const newestFirst = [...new Set(recorded.map(({ origin }) => origin.file).toReversed())];
  const candidates = newestFirst.map((file) => {
    const entries = recorded.filter(({ origin }) => origin.file === file);
    const matches = new Map<string, ServiceOrigin>(
      entries.flatMap(({ id, origin }) => (origins.get(id)?.version === origin.version ? [[id, origin] as const] : [])),
    );
    const removed = new Set(entries.flatMap(({ id }) => (origins.has(id) ? [] : id)));
    // A service that the user has removed since must not bring an older file back. One that a rollback has removed must.
    const undone = [...removed].filter((id) => isRolledBack(history, id));
    return { matches, undone: undone.length };
  });
  const [best] = candidates.toSorted((a, b) => b.matches.size - a.matches.size || a.undone - b.undone);
  return new Map([...(best?.matches ?? []), ...[...origins].filter(([id]) => best?.matches.has(id) !== true)]);
}

function isRolledBack(history: History, id: string): boolean {
  return history.some(
    ({ isRollback, removed, services }) =>
      (isRollback === true && removed.some((one) => one.id === id)) ||
      services.some((one) => one.id === id && one.undoneBecause !== undefined),
  );
}

/** Returns the IDs of the encrypted values that hold the files of these deployments. */
export function keptFileIdsOf(
  state: Pick<State, "deployment">,
  isSelected = (_stack: string): boolean => true,
): ReadonlySet<string> {
  const deployments = state.deployment.values().filter(({ stack }) => isSelected(stack));
  return new Set(deployments.flatMap(({ services }) => services.flatMap(({ origin }) => origin?.file ?? [])));
}
