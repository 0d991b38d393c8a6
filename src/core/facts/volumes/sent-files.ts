// Tells which of the user's files a volume of a writable `./file` or `./folder` has. The first ones are in its `folder`.
// Each later deployment of other files is an edit, which the mounts of a service's version name, so a rollback restores
// the files too. They are configuration until a task writes to the volume, and data from then on. Pure.

import type { Task, Volume } from "../../model/records.ts";
import type { TaskTemplate } from "../../model/services/service-spec.ts";
import { type SentFiles, type VolumeEdit, allSentFilesOf, type KnownFiles } from "../../model/volumes/sent-files.ts";
import { type State, versionKey } from "../../model/world.ts";
import { copiesWith, pinOf } from "./copies.ts";
import { isWithin } from "./host-folders.ts";
import { plainPath } from "./local-data.ts";

/** False for a folder that has always been missing or empty. */
export function hasSentFiles(volume: Volume): boolean {
  return allSentFilesOf(volume).some(({ parts }) => parts !== undefined);
}

/** Whether the volume had only sent files at its node's last report. With backups or a second copy it counts as data. */
export function isConfiguration(state: State, volume: Volume): boolean {
  if (!hasSentFiles(volume) || (volume.backup ?? volume.copy) !== undefined) return false;
  if (!areStored(state, currentEditOf(state, volume) ?? volume.folder)) return false;
  return copiesWith(pinOf(state, volume.id), "current").every(
    ({ presence, content }) => presence === "planned" || (presence === "present" && content === "sent"),
  );
}

/** False if there are no files. An earlier return to an old release may have deleted those of edits. */
export function areStored({ configFile }: State, files: SentFiles | undefined): boolean {
  return files?.parts?.every((id) => configFile.has(id)) === true;
}

export function editIdOf({ container }: TaskTemplate, { name }: Pick<Volume, "name">): string | undefined {
  return container.mounts.flatMap((mount) => (mount.kind === "volume" && mount.volume === name ? mount.edit : []))[0];
}

/** Returns undefined if the template has the volume's first files. */
export function editOf(template: TaskTemplate, volume: Volume): VolumeEdit | undefined {
  return volume.edits?.find(({ id }) => id === editIdOf(template, volume));
}

/** Returns the newest edit that a service of the volume's stack has now. */
export function currentEditOf(state: State, volume: Volume): VolumeEdit | undefined {
  if (volume.edits === undefined) return undefined;
  const ids = [...state.service.values()].flatMap(({ id, version, stack, oneOffSourceId }) => {
    const template = state.serviceVersion.get(versionKey(id, version))?.spec.template;
    return template && stack === volume.stack && oneOffSourceId === undefined ? editIdOf(template, volume) : [];
  });
  return volume.edits.findLast(({ id }) => ids.includes(id));
}

/**
 * Returns the files of a task's version. A service that was not deployed with the current edit gets that one, because
 * each of its starts would otherwise undo the edit for the other services.
 */
export function filesForTask(
  state: State,
  volume: Volume,
  { serviceId, specVersion }: Pick<Task, "serviceId" | "specVersion">,
): SentFiles | undefined {
  const template = state.serviceVersion.get(versionKey(serviceId, specVersion))?.spec.template;
  const [own, current] = [template && editOf(template, volume), currentEditOf(state, volume)];
  const keepsOwn =
    current === undefined ||
    current === own ||
    state.serviceVersion
      .values()
      .some((version) => version.serviceId === serviceId && editOf(version.spec.template, volume) === current);
  return (keepsOwn ? own : current) ?? volume.folder;
}

/** Returns the paths in the volume at which Docker creates an empty file or directory for another mount. */
export function mountPointsIn(templates: Iterable<TaskTemplate>, volume: string): readonly string[] {
  const paths = [...templates].flatMap(({ container: { mounts } }) =>
    mounts.flatMap((mount) =>
      mount.kind === "volume" && mount.volume === volume
        ? mounts
            .filter(({ target }) => isWithin(plainPath(target), plainPath(mount.target)))
            .map(({ target }) => plainPath(`${mount.subpath ?? ""}/${target.slice(mount.target.length)}`).slice(1))
        : [],
    ),
  );
  return [...new Set(paths)].sort();
}

export function knownFilesOf(state: State, volume: Volume): KnownFiles {
  const templates = state.serviceVersion.values().map(({ spec }) => spec.template);
  return {
    digests: allSentFilesOf(volume).flatMap(({ digest }) => digest ?? []),
    mountPoints: mountPointsIn(templates, volume.name),
  };
}
