// Validates a stack's configs against the mounts of its services: each config must exist exactly once, be complete and
// be within the size limits. Pure.

import { reasonOf } from "../model/errors.ts";
import { decodeFolder } from "../model/folder-contents.ts";
import { type ConfigFile, MAX_CONFIG_BYTES, MAX_STACK_CONFIG_BYTES } from "../model/mounts.ts";
import type { StackSpec } from "../model/service-spec.ts";
import { mountedConfigs } from "../work/work-of.ts";
import { type Fault, invalid } from "./fault.ts";

const MODES = 0o7777;

/** Returns all errors in a stack's configs and their mounts. */
export function configFaults(spec: StackSpec, hashBytes: (bytes: Uint8Array) => string): readonly Fault[] {
  const configs = spec.configs ?? [];
  const ids = new Set(configs.map(({ id }) => id));
  const volumes = spec.volumes.map(({ folder }) => ({ parts: folder?.parts ?? [] }));
  const mounted = mountedConfigs([
    ...spec.services.map((service) => service.template),
    { container: { mounts: [] }, volumes },
  ]);
  const faults: Fault[] = [];
  let total = 0;
  for (const [at, config] of configs.entries()) {
    const bytes = Buffer.from(config.data, "base64");
    total += bytes.length;
    const fault = contentsFault(config, bytes, hashBytes);
    if (fault !== undefined) faults.push(invalid(`configs[${at}]`, fault));
    else if (!mounted.has(config.id)) faults.push(invalid(`configs[${at}]`, "is mounted by no service of the stack"));
  }
  if (ids.size < configs.length) faults.push(invalid("configs", "the same contents are there twice"));
  if (total > MAX_STACK_CONFIG_BYTES)
    faults.push({
      code: "too_large",
      where: "configs",
      message: `are larger than ${MAX_STACK_CONFIG_BYTES / 1_048_576} MiB together`,
      wayOut: "put what is large into an image or a volume",
    });
  const contents = new Map(configs.map(({ id, data }) => [id, data]));
  return [
    ...faults,
    ...spec.services.flatMap((service) => mountFaults(service, ids)),
    ...spec.services.flatMap(({ name, template }) =>
      template.container.mounts.flatMap((mount) =>
        mount.kind === "folder" ? folderFaults(name, mount.name, mount.parts, contents) : [],
      ),
    ),
    ...spec.volumes.flatMap(({ name, folder }) =>
      folder?.parts === undefined ? [] : folderFaults(`volumes.${name}`, folder.path, folder.parts, contents),
    ),
  ];
}

function folderFaults(
  where: string,
  name: string,
  parts: readonly string[],
  contents: ReadonlyMap<string, string>,
): readonly Fault[] {
  const data = parts.flatMap((part) => contents.get(part) ?? []);
  if (data.length < parts.length) return [invalid(where, `folder '${name}': not all of its files came with the stack`)];
  try {
    decodeFolder(Buffer.concat(data.map((part) => Buffer.from(part, "base64"))));
    return [];
  } catch (error) {
    return [invalid(where, `folder '${name}': ${reasonOf(error)}`)];
  }
}

function contentsFault(
  config: ConfigFile,
  bytes: Uint8Array,
  hashBytes: (bytes: Uint8Array) => string,
): string | undefined {
  if (bytes.length > MAX_CONFIG_BYTES) return `is larger than ${MAX_CONFIG_BYTES / 1024} KB`;
  // Require canonical Base64, or the same content could have two IDs.
  if (Buffer.from(bytes).toString("base64") !== config.data) return "is not base64";
  return hashBytes(bytes) === config.id ? undefined : "its id is not the SHA-256 of its contents";
}

function mountFaults(service: StackSpec["services"][number], ids: ReadonlySet<string>): readonly Fault[] {
  return service.template.container.mounts.flatMap((mount) => {
    if (mount.kind !== "config") return [];
    if (!ids.has(mount.config))
      return [invalid(service.name, `mounts config '${mount.name}', whose contents did not come with the stack`)];
    if (!mount.target.startsWith("/"))
      return [invalid(service.name, `config '${mount.name}': '${mount.target}' is no absolute path`)];
    if (mount.mode > MODES) return [invalid(service.name, `config '${mount.name}': mode ${mount.mode} is above 07777`)];
    return [];
  });
}
