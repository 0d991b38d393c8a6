// Gives a function's new version the files of the version before as a second mount. The runtime serves their hashed
// assets, so that a page that was loaded before the update still finds its scripts. Assets that were copied from
// running tasks instead would be lost at a restart. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { currentVersion } from "../../facts/services/current-version.ts";
import { phaseOf } from "../../facts/services/rollouts.ts";
import {
  FILE_VARIABLES,
  FILES_FOLDER,
  functionHas,
  PREVIOUS_FILES_FOLDER,
} from "../../model/functions/function-files.ts";
import type { Service } from "../../model/records.ts";
import type { FolderMount } from "../../model/services/mounts.ts";
import type { ContainerSpec, ServiceSpec, StackSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import type { CommandContext } from "../base/command.ts";

/** These variables say which files are public. */
const ASSET_VARIABLES = [FILE_VARIABLES.assets, FILE_VARIABLES.hashedAssets];

/** Call it after validation, which would ask for the contents of the added mounts. */
export function withPreviousFiles(state: State, stack: StackSpec, { incompleteImages }: CommandContext): StackSpec {
  // No task could start with files that a restore of the coordinator has lost.
  const isStored = ({ image, parts }: FolderMount): boolean =>
    image === undefined
      ? parts.every((id) => state.configFile.has(id))
      : state.image.has(`${stack.name}/${image}`) && incompleteImages?.has(image) !== true;
  const services = stack.services.map((spec) => {
    const mount = hasAssets(spec) ? findPreviousFiles(state, spec) : undefined;
    if (mount === undefined || !isStored(mount)) return spec;
    const { container } = spec.template;
    const mounts = [...container.mounts, { ...mount, target: PREVIOUS_FILES_FOLDER }];
    return { ...spec, template: { ...spec.template, container: { ...container, mounts } } };
  });
  return { ...stack, services };
}

export function hasAssets({ job, template: { container } }: ServiceSpec): boolean {
  return job === undefined && functionHas(container, "files") && ASSET_VARIABLES.some((name) => name in container.env);
}

function findPreviousFiles(state: State, spec: ServiceSpec): FolderMount | undefined {
  const next = spec.template.container;
  const service = [...state.service.values()].find(({ name, stack }) => name === spec.name && stack === spec.stack);
  if (service === undefined || next.mounts.some(({ target }) => target === PREVIOUS_FILES_FOLDER)) return undefined;
  const current = currentVersion(state, service).spec.template.container;
  if (ASSET_VARIABLES.some((name) => current.env[name] !== next.env[name])) return undefined;
  const [files, previous] = [folderAt(current, FILES_FOLDER), folderAt(current, PREVIOUS_FILES_FOLDER)];
  if (deepEqual(files, folderAt(next, FILES_FOLDER))) return previous;
  return isUnfinished(state, service) ? (previous ?? files) : files;
}

/** If the last update has failed or is under way, visitors still have the pages of the version before it. */
function isUnfinished(state: State, { id, version }: Service): boolean {
  const rollout = state.rollout.get(id);
  return rollout?.toVersion === version && ["trial", "updating"].includes(phaseOf(rollout));
}

function folderAt({ mounts }: ContainerSpec, target: string): FolderMount | undefined {
  return mounts.filter((mount) => mount.kind === "folder").find((mount) => mount.target === target);
}
