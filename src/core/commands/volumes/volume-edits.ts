// Records the edited files of a writable `./file` or `./folder`, and names them in the mounts of the deployed services.
// That makes a new version of each, whose tasks put the files in place when they start. Pure.

import { optionalField } from "../../base/optional-field.ts";
import { withSetFields } from "../../base/set-fields.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { isCompleted } from "../../facts/services/tasks.ts";
import { copiesWith, nodesWith, pinOf } from "../../facts/volumes/copies.ts";
import { currentEditOf, editIdOf, editOf } from "../../facts/volumes/sent-files.ts";
import { servicesMounting } from "../../facts/volumes/volume-users.ts";
import { nodeSupports } from "../../model/features.ts";
import type { Volume, Service } from "../../model/records.ts";
import { type ServiceSpec, type VolumeSpec, isJobMode } from "../../model/services/service-spec.ts";
import type { VolumeEdit } from "../../model/volumes/sent-files.ts";
import { type State, volumeByName, versionKey } from "../../model/world.ts";

/** A volume whose tasks have not started for more deployments than this has unknown files, which count as data. */
const MAX_FORMER_EDITS = 50;

/** Returns the edit that a deployment brings. The same files twice in a row are the same edit. */
function newEditOf({ edits = [], index }: Volume, { folder }: VolumeSpec): VolumeEdit | undefined {
  if (folder?.isEdit !== true || folder.digest === undefined) return undefined;
  const { parts, image, digest } = folder;
  const last = edits.at(-1);
  return withSetFields<VolumeEdit>({
    id: last?.digest === digest ? last.id : `${index}-${digest.slice(0, 8)}`,
    parts,
    image,
    digest,
  });
}

/** Returns undefined if the deployment brings no edit. */
export function editsAfter(state: State, volume: Volume, spec: VolumeSpec): readonly VolumeEdit[] | undefined {
  const edit = newEditOf(volume, spec);
  if (edit === undefined) return undefined;
  const usedIds = new Set(state.serviceVersion.values().map(({ spec: { template } }) => editIdOf(template, volume)));
  const earlier = (volume.edits ?? []).filter(({ id }) => id !== edit.id);
  const forgotten = earlier.filter(({ id }) => !usedIds.has(id)).slice(0, -MAX_FORMER_EDITS);
  const kept = earlier.filter((one) => !forgotten.includes(one));
  const isMerged = nodesWith(pinOf(state, volume.id), "current").every((id) => nodeSupports(state, id, "mergedEdits"));
  const former = kept.map((one) => (usedIds.has(one.id) ? one : { id: one.id, digest: one.digest }));
  return [...former, { ...edit, ...(isMerged && { isMerged }) }];
}

/** Gives each mount of the service the edit that `volumes` bring, or else its volume's current one. */
export function withEditsInMounts(state: State, spec: ServiceSpec, volumes: readonly VolumeSpec[]): ServiceSpec {
  const { template } = spec;
  const mounts = template.container.mounts.map((mount) => {
    if (mount.kind !== "volume") return mount;
    const volume = volumeByName(state, mount.volume);
    const isOwnFolder = volume?.folder !== undefined && volume.stack === spec.stack;
    const { edit: _given, ...rest } = mount;
    return { ...rest, ...optionalField("edit", isOwnFolder ? editIdFor(state, spec, volume, volumes) : undefined) };
  });
  return { ...spec, template: { ...template, container: { ...template.container, mounts } } };
}

function editIdFor(
  state: State,
  { name }: ServiceSpec,
  volume: Volume,
  specs: readonly VolumeSpec[],
): string | undefined {
  const spec = specs.find((one) => one.name === volume.name);
  const edit = (spec && newEditOf(volume, spec)) ?? currentEditOf(state, volume);
  const service = state.service.values().find((one) => one.name === name);
  const template = service && specOf(state, service).template;
  // The ID of an edit that the volume no longer has means its first files. It stays, so that no task is replaced.
  return template !== undefined && editOf(template, volume) === edit ? editIdOf(template, volume) : edit?.id;
}

/**
 * Whether a rollback must restart tasks that it could keep. Another service, such as a migration, may have put the edited
 * files in place, and only a start brings the earlier ones back.
 */
export function needsRestartForFiles(state: State, service: Service, version: number): boolean {
  const [current, target] = [specOf(state, service), state.serviceVersion.get(versionKey(service.id, version))?.spec];
  if (target === undefined || isJobMode(service.mode)) return false;
  if (!volumesWithOtherFiles(state, current, target).some((volume) => servicesMounting(state, volume).length > 1))
    return false;
  const tasks = [...state.task.values()].filter(
    ({ serviceId, desired }) => serviceId === service.id && desired === "running",
  );
  return tasks.length > 0 && tasks.every((task) => task.specVersion === version && !isCompleted(state, task));
}

/** Names the files that a rollback may be unable to restore, because they were not merged. */
export function writtenFileWarnings(state: State, current: ServiceSpec, target: ServiceSpec): readonly string[] {
  return volumesWithOtherFiles(state, current, target)
    .filter((volume) => (editOf(current.template, volume) ?? editOf(target.template, volume))?.isMerged !== true)
    .filter(({ id }) => copiesWith(pinOf(state, id), "current").some(({ content }) => content === "written"))
    .map(
      ({ name, folder }) =>
        `${current.name} may keep the present files of '${folder?.path}', because they were sent before davit 0.7.0, and a task has written to ${name}. To overwrite a file, use \`davit cp\``,
    );
}

function volumesWithOtherFiles(state: State, { template }: ServiceSpec, other: ServiceSpec): readonly Volume[] {
  return [...state.volume.values()].filter((volume) => editOf(template, volume) !== editOf(other.template, volume));
}
