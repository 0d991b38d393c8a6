// Names the migrations that have run since the version to which a service goes back. davit does not undo them. Pure.

import type { Service } from "../../model/records.ts";
import { type State, versionKey } from "../../model/world.ts";
import { dataRollbackAdvice, newerDataWarning } from "../cluster/update-backups.ts";
import { withCompletedVersions } from "../services/completed-versions.ts";
import { awaitedCompletions } from "../services/completion.ts";
import { specOf } from "../services/current-version.ts";

/** Like `migrationWarnings`, for a user's rollback. That also names the way back for data that the new code has written. */
export function newerDataWarnings(state: State, stack: string, services: readonly Service[]): readonly string[] {
  const warnings = migrationWarnings(state, services);
  const undo = dataRollbackAdvice(state, stack);
  return warnings.length > 0 || undo === undefined ? warnings : [newerDataWarning(undo)];
}

/** `services` have the versions to which they go back. `state` has them as they are before that. */
export function migrationWarnings(
  state: State,
  services: readonly Pick<Service, "id" | "version">[],
): readonly string[] {
  const undo = dataRollbackAdvice(state, state.service.get(services[0]?.id ?? "")?.stack);
  return migrationsSince(state, services).map(
    (name) => `the migration ${name} has run, and its changes to the data stay${undo === undefined ? "" : `. ${undo}`}`,
  );
}

/** Returns their names. The arguments are those of `migrationWarnings`. */
export function migrationsSince(state: State, services: readonly Pick<Service, "id" | "version">[]): readonly string[] {
  const names = services.flatMap(({ id, version }) => {
    const [service, target] = [state.service.get(id), state.serviceVersion.get(versionKey(id, version))];
    if (service === undefined || target === undefined) return [];
    const givenUp = {
      ...service,
      version: service.version === version ? (service.previousVersion ?? version) : service.version,
    };
    if (!state.serviceVersion.has(versionKey(id, givenUp.version))) return [];
    const awaited = awaitedCompletions(specOf(state, givenUp));
    const isNewer = (migration: Service, number: number): boolean =>
      (state.serviceVersion.get(versionKey(migration.id, number))?.createdAtMs ?? 0) > target.createdAtMs;
    return [...state.service.values()]
      .filter((one) => awaited.includes(one.name))
      .filter((one) => withCompletedVersions(state, one).completedVersions?.some((number) => isNewer(one, number)))
      .map(({ name }) => name);
  });
  return [...new Set(names)];
}
