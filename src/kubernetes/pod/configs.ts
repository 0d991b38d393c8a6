// Converts config files and mounted folders to ConfigMaps. Each name contains a hash of the contents, so a changed file
// gives a new ConfigMap, and Kubernetes replaces the pods that mount the file. Pure.

import { shortReference } from "#core/model/services/image.ts";
import type { ConfigMount, FolderMount } from "#core/model/services/mounts.ts";
import { decodeFolder, FOLDER_ROOT } from "#core/model/volumes/folder-contents.ts";
import type { StackContext } from "../base/context.ts";
import type { ManifestFields, Manifest, AddNote } from "../base/manifest.ts";
import { dnsLabel } from "../base/names.ts";

const MAX_NAME_LENGTH = 50;
const HASH_CHARACTERS = 8;
/** The size limit of a ConfigMap. */
const MAX_MAP_BYTES = 1_048_576;
/** The size limit of annotations. It matters because `kubectl apply` stores a copy of the manifest in an annotation. */
const MAX_ANNOTATION_BYTES = 262_144;

/** Returns the name of the ConfigMap that holds a config. */
export function configMapName({ name, config }: Pick<ConfigMount, "name" | "config">): string {
  return `${dnsLabel(baseName(name), MAX_NAME_LENGTH)}-${config.slice(0, HASH_CHARACTERS)}`;
}

/** Returns the key of a config inside its ConfigMap. */
export function configKey({ name }: Pick<ConfigMount, "name">): string {
  const key = baseName(name).replaceAll(/[^-._A-Za-z0-9]/g, "-");
  return /^\.*$/.test(key) ? "config" : key;
}

/** One file of a folder in a ConfigMap: the file's key in the ConfigMap, and its path below the mount point. */
export type FolderFile = {
  readonly key: string;
  readonly path: string;
  readonly mode: number;
  readonly data: string;
};

/**
 * Returns the files of a folder that is deployed with the stack, and the name of their ConfigMap. `parts` are
 * the IDs of the chunks that hold the encoded folder. Adds a note (a warning for the user) for entries that a ConfigMap
 * cannot hold.
 */
export function folderFiles(
  { stack }: StackContext,
  { name, parts, image }: Pick<FolderMount, "name" | "parts" | "image">,
  note: AddNote,
): { readonly mapName: string; readonly files: readonly FolderFile[] } {
  const contents = new Map((stack.configs ?? []).map(({ id, data }) => [id, data]));
  const mapName = configMapName({ name, config: parts.join("-") });
  if (image !== undefined) {
    note(
      "volumes",
      `${name} (${shortReference(image)}) is too large for a ConfigMap, so the container gets an empty folder`,
      "put the folder into the image",
    );
    return { mapName, files: [] };
  }
  const data = parts.flatMap((part) => contents.get(part) ?? []);
  if (data.length < parts.length) {
    note("volumes", `the stack does not contain the files of ${name}`, `create a ConfigMap named ${mapName}`);
    return { mapName, files: [] };
  }
  const bytes = data.map((part) => atob(part)).join("");
  const entries = decodeFolder(Uint8Array.from(bytes, (character) => character.charCodeAt(0)));
  const files = entries.flatMap((entry, index): readonly FolderFile[] => {
    if (entry.kind === "file")
      return [
        { key: `${index}-${configKey({ name: entry.path })}`, path: entry.path, mode: entry.mode, data: entry.data },
      ];
    if (entry.path === FOLDER_ROOT) return [];
    const isEmpty = entry.kind === "directory" && !entries.some(({ path }) => path.startsWith(`${entry.path}/`));
    if (entry.kind === "link" || isEmpty)
      note("volumes", `${name}/${entry.path}: a ConfigMap can only have files`, "put the folder into the image");
    return [];
  });
  return { mapName, files };
}

function baseName(name: string): string {
  return name.slice(name.lastIndexOf("/") + 1);
}

export function configMaps(context: StackContext): readonly Manifest[] {
  const { stack, services, labels } = context;
  const files = new Map((stack.configs ?? []).map((file) => [file.id, file]));
  const maps = new Map<string, Manifest>();
  const usedIds = new Set<string>();
  for (const { spec, addNote } of services)
    for (const mount of spec.template.container.mounts) {
      if (mount.kind === "folder") {
        for (const part of mount.parts) usedIds.add(part);
        // Discard the notes (warnings for the user) here. The code that converts the folder's mount adds them.
        const { mapName, files: folderEntries } = folderFiles(context, mount, () => {});
        if (folderEntries.length > 0) maps.set(mapName, configMapOf(context, mapName, folderEntries));
      }
      if (mount.kind !== "config") continue;
      const file = files.get(mount.config);
      const name = configMapName(mount);
      usedIds.add(mount.config);
      if (file === undefined) {
        addNote("configs", `the stack does not contain ${mount.name}`, `create a ConfigMap named ${name}`);
        continue;
      }
      if (!maps.has(name)) maps.set(name, configMapOf(context, name, [{ key: configKey(mount), data: file.data }]));
    }
  for (const { folder } of stack.volumes) for (const part of folder?.parts ?? []) usedIds.add(part);
  for (const { id } of files.values())
    if (!usedIds.has(id)) context.noteAdderFor("")("configs", `no service mounts ${id}`, "remove it");
  return [...maps.values()].map((map) => ({ ...map, metadata: { ...map.metadata, labels } }));
}

function configMapOf(
  { noteAdderFor }: StackContext,
  name: string,
  files: readonly Pick<FolderFile, "key" | "data">[],
): Manifest {
  const decodedFiles = files.map(({ key, data }) => {
    const bytes = Uint8Array.from(atob(data), (character) => character.charCodeAt(0));
    return { key, bytes, data };
  });
  const size = decodedFiles.reduce((sum, { bytes }) => sum + bytes.length, 0);
  const note = noteAdderFor(`configs.${files.length === 1 ? (files[0]?.key ?? name) : name}`);
  if (size > MAX_MAP_BYTES)
    note("size", `${size} bytes are too large for a ConfigMap (1 MiB)`, "put it into the image or a volume");
  else if (size > MAX_ANNOTATION_BYTES)
    note("size", `${size} bytes are too large for a plain kubectl apply`, "use `kubectl apply --server-side`");
  const contents = decodedFiles.map(({ key, bytes, data }) => toDataOrBinaryData(key, bytes, data));
  const mergeField = (field: "data" | "binaryData"): ManifestFields =>
    Object.assign({}, ...contents.map((content) => content[field])) as ManifestFields;
  const [text, binary] = [mergeField("data"), mergeField("binaryData")];
  return {
    apiVersion: "v1",
    kind: "ConfigMap",
    metadata: { name },
    immutable: true,
    ...(Object.keys(text).length === 0 ? {} : { data: text }),
    ...(Object.keys(binary).length === 0 ? {} : { binaryData: binary }),
  };
}

/** Stores plain text in `data`, and anything else as base64 in `binaryData`. */
function toDataOrBinaryData(key: string, bytes: Uint8Array, base64: string): ManifestFields {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    if (isPlainText(text)) return { data: { [key]: text } };
  } catch {
    // Not valid UTF-8, so store it as binary data.
  }
  return { binaryData: { [key]: base64 } };
}

/** Checks that the text has no control characters, which some YAML parsers do not preserve. */
function isPlainText(text: string): boolean {
  // oxlint-disable-next-line no-control-regex -- the pattern must match control characters
  return !/[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u2028\u2029\ufeff\ufffe\uffff]/.test(text.replaceAll("\r\n", "\n"));
}
