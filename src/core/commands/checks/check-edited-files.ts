// Checks a rollback against edits of writable local files and folders that are in no version, and so stay. Old
// volumes may have such edits. Pure.

import { DavitError } from "../../base/errors.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { versionsOf } from "../../facts/services/versions.ts";
import { volumeNames } from "../../facts/volumes/per-replica-volumes.ts";
import type { Service } from "../../model/records.ts";
import type { State } from "../../model/world.ts";

const REMEDY = "restore the previous files and run `davit deploy`";

/** Throws `conflict` if the last deployment of these services made no version, so that an earlier one would be undone. */
export function checkEditedFiles(state: State, name: string, services: readonly Service[]): void {
  const paths = editsAfterLastVersion(state, services);
  if (paths === "") return;
  throw new DavitError(
    "conflict",
    `cannot roll back ${name}: its last deployment sent ${paths}, and davit has not kept the previous files`,
    {
      hint: `${REMEDY}. To undo an earlier deployment, choose a version with --to in \`davit service rollback\``,
    },
  );
}

export function editedFileWarnings(state: State, services: readonly Service[]): readonly string[] {
  const paths = pathsEditedSince(state, services, lastVersionAtMs(state, services));
  return paths === "" ? [] : [`your edits of ${paths} stay. To undo them, ${REMEDY}`];
}

/** Lists the paths for a message. The text is empty if there are none. */
export function editsAfterLastVersion(state: State, services: readonly Service[]): string {
  return pathsEditedSince(state, services, lastVersionAtMs(state, services) + 1);
}

function lastVersionAtMs(state: State, services: readonly Service[]): number {
  return Math.max(...services.map(({ id }) => versionsOf(state, id).at(-1)?.createdAtMs ?? 0));
}

function pathsEditedSince(state: State, services: readonly Service[], sinceMs: number): string {
  const mounted = new Set(services.flatMap((service) => volumeNames(specOf(state, service).template)));
  return [...state.volume.values()]
    .filter(({ name, editedAtMs }) => mounted.has(name) && editedAtMs !== undefined && editedAtMs >= sinceMs)
    .map(({ name, folder }) => `'${folder?.path ?? name}'`)
    .join(", ");
}
