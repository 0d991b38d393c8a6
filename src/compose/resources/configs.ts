// Reads the top-level `configs` (from a file, inline text or a variable) and the config mounts of services. A local
// file that a service bind-mounts also becomes a config, because the nodes do not have that file. Pure except for
// reading files.

import { reasonOf } from "#core/base/errors.ts";
import {
  type ConfigFile,
  type ConfigMount,
  type FolderMount,
  MAX_CONFIG_BYTES,
  MAX_STACK_CONFIG_BYTES,
} from "#core/model/services/mounts.ts";
import {
  encodeFolder,
  type FolderEntry,
  MAX_FOLDER_BYTES,
  MAX_FOLDER_FILES,
  trackingOf,
} from "#core/model/volumes/folder-contents.ts";
import {
  fileBytesOf,
  ownerOf,
  type LocalEntry,
  type PackedFolder,
  packFolder,
} from "#core/model/volumes/stored-folder.ts";
import type { ReadFile } from "../tree/disk.ts";
import type { Environment } from "../tree/interpolate.ts";
import { type ComposeNode, get, type MapNode, type SourceLocation, nonNull } from "../tree/node.ts";
import { absolutePath, isRemote } from "../tree/paths.ts";
import { nonExtensionEntries, type ComposeReader } from "../values/reader.ts";

/** Message fragment for a file that is too large to send to the nodes. */
export const TOO_LARGE_TEXT = `larger than ${MAX_CONFIG_BYTES / 1024} KiB`;
const READ_ONLY_MODE = 0o444;
const EXECUTABLE_MODE = 0o555;
export const OWNER_ID_RANGE = { min: 0, max: 4_294_967_294, integerOnly: true } as const;

export type ConfigInput = {
  readonly reader: ComposeReader;
  readonly readFile: ReadFile;
  /** Returns the SHA-256 hash in lower-case hex. */
  readonly hash: (bytes: Uint8Array) => string;
  /** The absolute project directory. */
  readonly directory: string;
  readonly environment: Environment;
};

type Contents = { readonly bytes: Uint8Array; readonly isExecutable: boolean };

/** Reads a local file that the Compose file refers to. If that fails, reports a problem and returns undefined. */
export function readLocalFile(
  { reader, readFile, directory, environment }: Omit<ConfigInput, "hash">,
  at: SourceLocation,
  keyPath: string,
  filePath: string,
): Contents | undefined {
  if (isRemote(filePath))
    return reader.reportProblem(at, keyPath, `'${filePath}' is remote: download it and use the path of the local file`);
  const content = readFile(absolutePath(filePath, directory, environment["HOME"]));
  if (content.kind === "file") return content;
  const reason = {
    directory: "is a directory",
    missing: "does not exist",
    tooLarge: `is ${TOO_LARGE_TEXT}`,
    failed: "cannot be read",
  }[content.kind];
  return reader.reportProblem(
    at,
    keyPath,
    `'${filePath}' ${reason}${content.kind === "failed" ? `: ${content.reason}` : ""}`,
  );
}

/** Holds the contents of a stack's configs and tracks which of them the services use. */
export class Configs {
  readonly #input: ConfigInput;
  /** Contents by config key. Undefined means that the config is invalid and the problem was already reported. */
  readonly #contentsByKey = new Map<string, Contents | undefined>();
  readonly #usedConfigs = new Map<string, ConfigFile>();
  readonly #packedFolders = new Map<string, PackedFolder>();
  readonly #stack: string;
  #totalBytes = 0;

  constructor(input: ConfigInput, root: MapNode, stack: string) {
    this.#input = input;
    this.#stack = stack;
    const { reader } = input;
    for (const [key, { keyAt, node }] of nonExtensionEntries(reader.map(get(root, "configs"), "configs")))
      this.#contentsByKey.set(key, this.#readDeclaredConfig(keyAt, node, `configs.${key}`));
  }

  /** The contents of all mounted configs, sorted by ID. */
  get usedConfigs(): readonly ConfigFile[] {
    return [...this.#usedConfigs.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  /** The folders that are too large for configs. They are uploaded before the stack. */
  get packedFolders(): readonly PackedFolder[] {
    return [...this.#packedFolders.values()];
  }

  /** Reads the `configs` key of a service. */
  readMounts(node: ComposeNode | undefined, path: string): readonly ConfigMount[] {
    const { reader } = this.#input;
    return reader.list(node, path).flatMap((item, index) => this.#readMount(item, `${path}[${index}]`) ?? []);
  }

  /** Turns a local file that a service mounts into a config mount. */
  mountFile(
    at: SourceLocation,
    path: string,
    file: Contents & { readonly name: string },
    target: string,
  ): ConfigMount | undefined {
    return this.#createMount(at, path, file, { target });
  }

  /**
   * Packs the files of a folder together, splits the result into parts, and stores each part as a config. Returns the
   * IDs of the parts. If a size limit is exceeded, reports a problem and returns undefined.
   */
  storeFolder(
    at: SourceLocation,
    path: string,
    name: string,
    entries: readonly FolderEntry[],
  ): readonly string[] | undefined {
    const parts: string[] = [];
    for (const bytes of partsOfFolder(entries)) {
      const part = this.#store(at, path, name, bytes);
      if (part === undefined) return undefined;
      parts.push(part);
    }
    return parts;
  }

  /**
   * Stores a small folder as configs, which are part of the cluster's state and its backups, and a large one as an image.
   * If a file cannot be read, reports a problem and returns undefined.
   */
  storeLocalFolder(
    at: SourceLocation,
    path: string,
    name: string,
    entries: readonly LocalEntry[],
    isProject = false,
  ): Pick<FolderMount, "parts" | "image"> | undefined {
    const { reader, hash } = this.#input;
    try {
      if (isSmallFolder(entries)) {
        const parts = this.storeFolder(at, path, name, entries.map(withContents));
        return parts && { parts };
      }
      const folder = packFolder({ stack: this.#stack, label: name, isProject }, entries, hash);
      this.#packedFolders.set(folder.reference, folder);
      return { parts: [], image: folder.reference };
    } catch (error) {
      return reader.reportProblem(at, path, `the files of '${name}' cannot be read: ${reasonOf(error)}`);
    }
  }

  #readDeclaredConfig(keyAt: SourceLocation, node: ComposeNode, path: string): Contents | undefined {
    const { reader, environment } = this.#input;
    const map = reader.section(node, path, "configs.*");
    if (map?.entries.has("external") === true) return undefined;
    const sourceKeys = ["file", "content", "environment"].filter((key) => nonNull(get(map, key)) !== undefined);
    if (sourceKeys.length !== 1)
      return reader.reportProblem(keyAt, path, "needs exactly one of 'file', 'content' and 'environment'");
    const [key = ""] = sourceKeys;
    const text = reader.text(get(map, key), `${path}.${key}`);
    const at = get(map, key)?.at ?? keyAt;
    if (text === undefined) return undefined;
    if (key === "file") return readLocalFile(this.#input, at, `${path}.file`, text);
    const value = key === "content" ? text : environment[text];
    if (value === undefined) return reader.reportProblem(at, `${path}.environment`, `variable ${text} is not set`);
    return { bytes: new TextEncoder().encode(value), isExecutable: false };
  }

  #readMount(item: ComposeNode, path: string): ConfigMount | undefined {
    const { reader } = this.#input;
    const map = item.kind === "map" ? reader.section(item, path, "services.*.configs") : undefined;
    const source = reader.text(map === undefined ? item : get(map, "source"), path);
    if (source === undefined) return reader.reportProblem(item.at, path, "needs 'source', the name of a config");
    if (!this.#contentsByKey.has(source))
      return reader.reportProblem(
        item.at,
        path,
        `config '${source}' is not declared under configs: at the top level${reader.didYouMean(source, this.#contentsByKey.keys())}`,
      );
    const contents = this.#contentsByKey.get(source);
    const targetPath = reader.text(get(map, "target"), `${path}.target`) ?? source;
    const target = targetPath.startsWith("/") ? targetPath : `/${targetPath}`;
    const mode = reader.fileMode(get(map, "mode"), `${path}.mode`);
    const uid = reader.number(get(map, "uid"), `${path}.uid`, OWNER_ID_RANGE);
    const gid = reader.number(get(map, "gid"), `${path}.gid`, OWNER_ID_RANGE);
    if (contents === undefined) return undefined;
    return this.#createMount(item.at, path, { name: source, ...contents }, { target, mode, uid, gid });
  }

  #createMount(
    at: SourceLocation,
    path: string,
    contents: Contents & { readonly name: string },
    mount: {
      readonly target: string;
      readonly mode?: number | undefined;
      readonly uid?: number | undefined;
      readonly gid?: number | undefined;
    },
  ): ConfigMount | undefined {
    const { name, bytes, isExecutable } = contents;
    const id = this.#store(at, path, name, bytes);
    if (id === undefined) return undefined;
    const { target, uid, gid } = mount;
    return {
      kind: "config",
      config: id,
      name,
      target,
      mode: mount.mode ?? (isExecutable ? EXECUTABLE_MODE : READ_ONLY_MODE),
      ...(uid === undefined ? {} : { uid }),
      ...(gid === undefined ? {} : { gid }),
    };
  }

  /** Stores contents and returns their ID. If a size limit is exceeded, reports a problem and returns undefined. */
  #store(at: SourceLocation, path: string, name: string, bytes: Uint8Array): string | undefined {
    const { reader, hash } = this.#input;
    if (bytes.length > MAX_CONFIG_BYTES)
      return reader.reportProblem(at, path, `'${name}' is ${TOO_LARGE_TEXT}: put it into the image`);
    const id = hash(bytes);
    if (this.#usedConfigs.has(id)) return id;
    this.#totalBytes += bytes.length;
    if (this.#totalBytes > MAX_STACK_CONFIG_BYTES)
      return reader.reportProblem(
        at,
        path,
        `the stack's configs are larger than ${MAX_STACK_CONFIG_BYTES / 1_048_576} MiB together`,
      );
    this.#usedConfigs.set(id, { id, data: Buffer.from(bytes).toString("base64") });
    return id;
  }
}

/** Whether the files go into configs, and not into an image. */
export function isSmallFolder(entries: readonly LocalEntry[]): boolean {
  return entries.length <= MAX_FOLDER_FILES && fileBytesOf(entries) <= MAX_FOLDER_BYTES;
}

/** Returns the contents of the configs that hold a small folder. */
export function partsOfFolder(entries: readonly FolderEntry[]): readonly Uint8Array[] {
  const bytes = encodeFolder(entries);
  return Array.from({ length: Math.ceil(bytes.length / MAX_CONFIG_BYTES) }, (_, index) =>
    bytes.subarray(index * MAX_CONFIG_BYTES, (index + 1) * MAX_CONFIG_BYTES),
  );
}

export function withContents({ source: _source, ...entry }: LocalEntry): FolderEntry {
  if (entry.kind !== "file") return entry;
  return {
    kind: "file",
    path: entry.path,
    mode: entry.mode,
    ...ownerOf(entry),
    ...trackingOf(entry),
    data: Buffer.from(entry.read()).toString("base64"),
  };
}
