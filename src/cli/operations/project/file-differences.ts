// Compares the deployed stack with the folder's Compose file, for `davit down` and `davit restart`.

import { REDACTED_ID_PREFIX } from "#contract/base/constants.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { DavitError } from "#core/base/errors.ts";
import { usedConfigIds } from "#core/facts/services/used-configs.ts";
import type { StackSpec, TaskTemplate, VolumeSpec } from "#core/model/services/service-spec.ts";
import { storedFoldersOf } from "#core/model/volumes/stored-folder.ts";
import type { CliContext } from "../../base/context.ts";
import { createVolumeFinder, hasComposeFile, loadCompose } from "../load/compose-files.ts";
import { type ProjectFlags, toComposeFlags } from "./project.ts";

/**
 * Returns the names of the volumes that the Compose file, if there is one, lacks or declares as external. Throws
 * `invalid_input` if the file has errors.
 */
export async function findUndeclaredVolumes(
  context: CliContext,
  flags: ProjectFlags,
  volumes: readonly VolumeView[],
): Promise<readonly string[]> {
  if (volumes.length === 0 || !(await hasComposeFile(context, flags))) return [];
  const stack = await loadAllProfiles(context, flags);
  if (stack === undefined)
    throw new DavitError("invalid_input", "cannot tell which volumes to delete: the Compose file has errors", {
      hint: `\`davit stack config --profile '*'\` shows them. To delete all volumes of the stack: \`davit stack rm --volumes ${volumes[0]?.stack}\``,
    });
  const isDeclared = ({ name, folder, replica }: VolumeView): boolean => {
    const declaredName = replica === undefined ? name : name.replace(/\.\d+$/, "");
    return stack.volumes.some((declared) =>
      folder === undefined
        ? declared.name === declaredName && !declared.external && !hasDerivedName(declared)
        : declared.folder?.path === folder,
    );
  };
  return volumes.filter((volume) => !isDeclared(volume)).map(({ name }) => name);
}

/**
 * Whether the volume's name is derived from the path of a mounted local folder. Such a name does not identify the
 * volume: if the name is already taken, the volume gets a different name in the cluster.
 */
function hasDerivedName({ folder }: VolumeSpec): boolean {
  return folder !== undefined && folder.isDevice !== true;
}

/** Returns the names of the services whose mounted files differ from those on this machine. */
export async function findServicesWithChangedConfigs(
  context: CliContext,
  flags: ProjectFlags,
  services: readonly ServiceView[],
): Promise<readonly string[]> {
  const stack = (await hasComposeFile(context, flags)) ? await loadAllProfiles(context, flags) : undefined;
  const client = await context.client();
  const changed: string[] = [];
  for (const { name, template } of stack?.services ?? []) {
    const localIds = fileIdsOf(template);
    if (localIds.size === 0 || !services.some((service) => service.name === name)) continue;
    const deployedIds = fileIdsOf((await client("GET /v1/services/{ref}", { ref: name })).spec.template);
    // A token that may only read the service cannot compare its files.
    if ([...deployedIds].some((id) => id.startsWith(REDACTED_ID_PREFIX))) continue;
    if ([...localIds].some((id) => !deployedIds.has(id))) changed.push(name);
  }
  return changed;
}

function fileIdsOf(template: TaskTemplate): ReadonlySet<string> {
  return new Set([...usedConfigIds([template]), ...storedFoldersOf(template.container)]);
}

/** Returns undefined if the Compose file has errors. */
export async function loadAllProfiles(context: CliContext, flags: ProjectFlags): Promise<StackSpec | undefined> {
  return (await loadCompose(context, { ...toComposeFlags(flags), profile: ["*"] }, createVolumeFinder(context))).stack;
}
