// Validates a stack's configs against the mounts of its services: each config must exist exactly once, be complete and
// be within the size limits. Pure.

import { reasonOf } from "../../base/errors.ts";
import { usedConfigIds } from "../../facts/services/used-configs.ts";
import { type ConfigFile, MAX_CONFIG_BYTES, MAX_STACK_CONFIG_BYTES } from "../../model/services/mounts.ts";
import type { StackSpec } from "../../model/services/service-spec.ts";
import { decodeFolder } from "../../model/volumes/folder-contents.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

const MAX_FILE_MODE = 0o7777;
/**
 * The limit for the total size of a stack's distinct folders. A folder is sent in parts, and each part is a config. So
 * the folders can be larger than the stack's configs only if a part is used more than once.
 */
const MAX_FOLDERS_BYTES = 2 * MAX_STACK_CONFIG_BYTES;

type Folder = { readonly where: string; readonly name: string; readonly parts: readonly string[] };

/** Returns all errors in a stack's configs and their mounts. */
export function validateConfigs(spec: StackSpec, hashBytes: (bytes: Uint8Array) => string): readonly ValidationError[] {
  const configs = spec.configs ?? [];
  const ids = new Set(configs.map(({ id }) => id));
  // A volume's initial files are sent as configs too (`parts`). They are passed in a dummy template, so that they count
  // as mounted.
  const volumes = spec.volumes.map(({ folder }) => ({ parts: folder?.parts ?? [] }));
  const mounted = usedConfigIds([
    ...spec.services.map((service) => service.template),
    { container: { mounts: [] }, volumes },
  ]);
  const errors: ValidationError[] = [];
  let totalBytes = 0;
  for (const [index, config] of configs.entries()) {
    const bytes = Buffer.from(config.data, "base64");
    totalBytes += bytes.length;
    const problem = contentProblem(config, bytes, hashBytes);
    if (problem !== undefined) errors.push(validationError(`configs[${index}]`, problem));
    else if (!mounted.has(config.id))
      errors.push(validationError(`configs[${index}]`, "is mounted by no service of the stack"));
  }
  if (ids.size < configs.length) errors.push(validationError("configs", "two configs have the same contents"));
  if (totalBytes > MAX_STACK_CONFIG_BYTES)
    errors.push({
      code: "too_large",
      where: "configs",
      message: `are larger than ${MAX_STACK_CONFIG_BYTES / 1_048_576} MiB together`,
      hint: "put large files into an image or a volume",
    });
  const dataByConfigId = new Map(configs.map(({ id, data }) => [id, data]));
  return [
    ...errors,
    ...spec.services.flatMap((service) => validateConfigMounts(service, ids)),
    ...validateFolders(foldersOf(spec), dataByConfigId),
  ];
}

function foldersOf({ services, volumes }: StackSpec): readonly Folder[] {
  return [
    ...services.flatMap(({ name: where, template }) =>
      template.container.mounts.flatMap((mount) =>
        mount.kind === "folder" && mount.image === undefined ? [{ ...mount, where }] : [],
      ),
    ),
    ...volumes.flatMap(({ name, folder }) =>
      folder?.parts === undefined || (folder.image !== undefined && folder.parts.length === 0)
        ? []
        : [{ where: `volumes.${name}`, name: folder.path, parts: folder.parts }],
    ),
  ];
}

/** Checks the total size before it joins any parts. Decodes each folder only once, however often it is mounted. */
function validateFolders(
  folders: readonly Folder[],
  dataByConfigId: ReadonlyMap<string, string>,
): readonly ValidationError[] {
  const mountsOfFolders = [...Map.groupBy(folders, ({ parts }) => JSON.stringify(parts)).values()];
  const base64Chars = mountsOfFolders
    .flatMap(([first]) => first?.parts ?? [])
    .reduce((sum, part) => sum + (dataByConfigId.get(part)?.length ?? 0), 0);
  if ((base64Chars * 3) / 4 > MAX_FOLDERS_BYTES)
    return [
      {
        code: "too_large",
        where: "configs",
        message: `the stack's folders are larger than ${MAX_FOLDERS_BYTES / 1_048_576} MiB together`,
        hint: "put large files into an image or a volume",
      },
    ];
  return mountsOfFolders.flatMap((mounts) => {
    const problem = folderProblem(mounts[0]?.parts ?? [], dataByConfigId);
    return problem === undefined
      ? []
      : mounts.map(({ where, name }) => validationError(where, `folder '${name}': ${problem}`));
  });
}

function folderProblem(parts: readonly string[], contents: ReadonlyMap<string, string>): string | undefined {
  const data = parts.flatMap((part) => contents.get(part) ?? []);
  if (data.length < parts.length) return "not all of its files were sent with the stack";
  try {
    decodeFolder(Buffer.concat(data.map((part) => Buffer.from(part, "base64"))));
    return undefined;
  } catch (error) {
    return reasonOf(error);
  }
}

export function contentProblem(
  config: ConfigFile,
  bytes: Uint8Array,
  hashBytes: (bytes: Uint8Array) => string,
): string | undefined {
  if (bytes.length > MAX_CONFIG_BYTES) return `is larger than ${MAX_CONFIG_BYTES / 1024} KB`;
  // Require canonical Base64, or the same content could have two IDs.
  if (Buffer.from(bytes).toString("base64") !== config.data) return "is not base64";
  return hashBytes(bytes) === config.id ? undefined : "its id is not the SHA-256 of its contents";
}

function validateConfigMounts(
  service: StackSpec["services"][number],
  ids: ReadonlySet<string>,
): readonly ValidationError[] {
  return service.template.container.mounts.flatMap((mount) => {
    if (mount.kind === "folder" && mount.image !== undefined && mount.parts.length > 0)
      return [validationError(service.name, `folder '${mount.name}' has both parts and an image`)];
    if (mount.kind !== "config") return [];
    if (!ids.has(mount.config))
      return [
        validationError(service.name, `mounts config '${mount.name}', whose contents were not sent with the stack`),
      ];
    if (!mount.target.startsWith("/"))
      return [validationError(service.name, `config '${mount.name}': '${mount.target}' is not an absolute path`)];
    if (mount.mode > MAX_FILE_MODE)
      return [validationError(service.name, `config '${mount.name}': mode ${mount.mode} is above 07777`)];
    return [];
  });
}
