// Converts bind mounts of local paths, which do not exist on the nodes. Files and read-only folders are sent with the
// stack. Writable folders become volumes. Pure except for reading files.

import { posix } from "node:path";
import { FOLDER_ROOT, type FolderEntry } from "../../core/model/folder-contents.ts";
import type { Mount } from "../../core/model/mounts.ts";
import type { VolumeSpec } from "../../core/model/service-spec.ts";
import { type LocalEntry, MAX_MOUNTED_FOLDER_BYTES } from "../../core/model/stored-folder.ts";
import type { FolderContents, ReadFile } from "../tree/disk.ts";
import type { SourceLocation } from "../tree/node.ts";
import { absolutePath } from "../tree/paths.ts";
import { type Configs, TOO_LARGE_TEXT } from "./configs.ts";
import type { ComposeReader } from "./reader.ts";
import { nameVolume, type VolumeNamingContext } from "./volumes.ts";

/** Matches targets such as `app.conf` or `init.sql`, which are unlikely to be folders. */
const FILE_NAME = /[^.]\.[a-z][a-z0-9]{1,5}$/i;

const EMPTY_FOLDER: FolderEntry = { kind: "directory", path: FOLDER_ROOT, mode: 0o555 };
/** The maximum number of paths listed in a warning. */
const MAX_LISTED_PATHS = 5;

export type LocalMount = {
  /** A relative path, a path that starts with ~, or an absolute path built from the local ${PWD} or ${HOME}. */
  readonly source: string;
  readonly target: string;
  readonly readOnly: boolean;
  /** True for `create_host_path: false`. */
  readonly mustExist: boolean;
  /** The declared volume whose `device` is this folder, if there is one. */
  readonly volume?: VolumeSpec;
};

type LocalFolder = Omit<LocalMount, "mustExist"> & {
  readonly at: SourceLocation;
  /** The key path in the Compose file, for messages. */
  readonly keyPath: string;
  /** The normalized path of the folder, as stored in the stack. */
  readonly folder: string;
};

/**
 * Checks whether the deployed stack already has a volume for a folder. The Compose file may declare a volume whose
 * `device` is this folder. Then `volume` is the declared name, and a deployed volume with that name also counts.
 */
export type HasVolume = (stack: string, folder: string, volume?: string) => boolean;

export type LocalMountsInput = VolumeNamingContext & {
  readonly reader: ComposeReader;
  readonly readFile: ReadFile;
  /** The absolute project directory. */
  readonly directory: string;
  /** The home directory, used to expand ~. */
  readonly home: string | undefined;
  readonly configs: Configs;
  /** If undefined, no folder has a volume yet. */
  readonly hasVolume: HasVolume | undefined;
};

export class LocalMounts {
  readonly #input: LocalMountsInput;
  /** Volumes by folder path. */
  readonly #volumes = new Map<string, VolumeSpec>();
  /** Folders that any service mounts writable, including services of inactive profiles. */
  readonly #writableFolders: ReadonlySet<string>;

  /** `writablePaths` lists the local paths that any service in the file mounts without :ro. */
  constructor(input: LocalMountsInput, writablePaths: readonly string[]) {
    this.#input = input;
    this.#writableFolders = new Set(writablePaths.map((source) => this.#normalizeFolder(source)));
  }

  /** The volumes that the services mount instead of writable local folders. */
  get volumes(): readonly VolumeSpec[] {
    return [...this.#volumes.values()];
  }

  read(at: SourceLocation, keyPath: string, mount: LocalMount): Mount | undefined {
    const { reader, readFile, directory, home, configs } = this.#input;
    const { target, readOnly, mustExist, volume } = mount;
    // Make the path relative, so that the spec does not depend on where the project is checked out.
    const source = mount.source.startsWith(`${directory}/`) ? `.${mount.source.slice(directory.length)}` : mount.source;
    const content = readFile(absolutePath(source, directory, home));
    const localFolder = { ...mount, at, keyPath, source, folder: this.#normalizeFolder(source) };
    switch (content.kind) {
      case "file":
        if (volume !== undefined)
          return reader.reportProblem(
            at,
            keyPath,
            `'${source}' is a file, and the device of ${volume.name} must be a folder`,
          );
        if (!readOnly)
          reader.reportWarning(
            at,
            keyPath,
            `'${source}' is read-only in the container, because davit copies it to the nodes: add :ro, or use a volume for files that the container changes`,
          );
        return configs.mountFile(at, keyPath, { name: source, ...content }, target);
      case "tooLarge":
        return reader.reportProblem(at, keyPath, `'${source}' is ${TOO_LARGE_TEXT}: put it into the image`);
      case "failed":
        return reader.reportProblem(at, keyPath, `'${source}' cannot be read: ${content.reason}`);
      case "missing":
        if (mustExist)
          return reader.reportProblem(at, keyPath, `'${source}' does not exist, and create_host_path is false`);
        return this.#mountFolder(localFolder, undefined);
      case "directory":
        return this.#mountFolder(localFolder, content.readContents);
    }
  }

  /**
   * Mounts a local folder. A read-only folder is copied at each deploy. A writable folder becomes a volume, which is
   * initialized with the local files.
   */
  #mountFolder(mount: LocalFolder, contents: (() => FolderContents) | undefined): Mount | undefined {
    const { hasVolume, stack } = this.#input;
    this.#warnIfNested(mount);
    const isWritable = !mount.readOnly || mount.volume !== undefined || this.#writableFolders.has(mount.folder);
    if (isWritable && hasVolume?.(stack, mount.folder, mount.volume?.name) === true)
      return this.#mountVolume(mount, []);
    const folder = contents?.();
    if (!isWritable && folder?.kind === "tooLarge" && folder.listLarge !== undefined)
      return this.#mountLargeFolder(mount, folder.listLarge());
    const entries = folder === undefined ? [] : this.#entriesOf(mount, folder, isWritable);
    if (entries === undefined) return undefined;
    if (isWritable) return this.#mountVolume(mount, entries, contents === undefined ? "does not exist" : "is empty");
    return this.#mountReadOnlyFolder(mount, entries);
  }

  /**
   * Warns if a folder is inside a writable folder, which becomes a volume. On the user's machine the two folders share
   * files; on the nodes they do not.
   */
  #warnIfNested({ at, keyPath, source, folder }: LocalFolder): void {
    const outerFolder = [...this.#writableFolders].find(
      (candidate) => candidate !== folder && folder.startsWith(candidate.endsWith("/") ? candidate : `${candidate}/`),
    );
    if (outerFolder !== undefined)
      this.#input.reader.reportWarning(
        at,
        keyPath,
        `'${source}' is inside '${outerFolder}', but davit mounts them separately: files written to one do not appear in the other`,
      );
  }

  /**
   * Returns the folder's entries, which are sent to the nodes. If the folder is too large or unreadable, reports a
   * problem and returns undefined.
   */
  #entriesOf<Entry>(
    mount: LocalFolder,
    folderContents: FolderContents<Entry>,
    isWritable: boolean,
  ): readonly Entry[] | undefined {
    const { reader } = this.#input;
    const { at, keyPath, source, folder: writableFolder } = mount;
    if (folderContents.kind === "ok") {
      const { skippedPaths, symlinkTarget } = folderContents;
      if (symlinkTarget !== undefined)
        reader.reportWarning(
          at,
          keyPath,
          `'${source}' is a symbolic link: davit copies the files of '${symlinkTarget}'`,
        );
      if (skippedPaths.length > 0)
        reader.reportWarning(at, keyPath, `davit copies '${source}' without ${formatPathList(skippedPaths)}`);
      return folderContents.entries;
    }
    const reason =
      folderContents.kind === "tooLarge"
        ? `has ${folderContents.reason}, too many to copy to the nodes`
        : `cannot be copied to the nodes (${folderContents.path === "" ? "" : `${folderContents.path}: `}${folderContents.reason})`;
    const readOnlyHint =
      isWritable && folderContents.kind === "tooLarge"
        ? `. With :ro, a folder may have ${MAX_MOUNTED_FOLDER_BYTES / 1_048_576} MiB`
        : "";
    const message = `'${source}' ${reason}: add it to the image, or copy it into a named volume${readOnlyHint}`;
    reader.problems.push({ at, path: keyPath, message, ...(isWritable ? { writableFolder } : {}) });
    return undefined;
  }

  #mountReadOnlyFolder(
    { at, keyPath, source, target, folder }: LocalFolder,
    entries: readonly FolderEntry[],
  ): Mount | undefined {
    const { configs, reader } = this.#input;
    if (entries.length === 0)
      reader.reportWarning(at, keyPath, `'${source}' is empty: the container gets an empty folder${fileHint(target)}`);
    const readableEntries = entries.length === 0 ? [EMPTY_FOLDER] : entries.map(toWorldReadable);
    const parts = configs.storeFolder(at, keyPath, source, readableEntries);
    return parts === undefined ? undefined : { kind: "folder", name: folder, target, parts };
  }

  #mountLargeFolder(mount: LocalFolder, contents: FolderContents<LocalEntry>): Mount | undefined {
    const { at, keyPath, target, folder } = mount;
    const entries = this.#entriesOf(mount, contents, false)?.map(toWorldReadable);
    const stored = entries && this.#input.configs.storeLocalFolder(at, keyPath, folder, entries);
    return stored && { kind: "folder", name: folder, target, ...stored };
  }

  #mountVolume(mount: LocalFolder, entries: readonly FolderEntry[], emptyReason = ""): Mount | undefined {
    const { configs, reader } = this.#input;
    const { at, keyPath, source, target, readOnly } = mount;
    const parts = entries.length === 0 ? [] : configs.storeFolder(at, keyPath, source, entries);
    if (parts === undefined) return undefined;
    const { name } = this.#ensureVolume(mount, parts);
    // The warnings do not name the volume, because the coordinator may choose another name. Its plan shows that name.
    if (entries.length > 0)
      reader.reportWarning(
        at,
        keyPath,
        `davit copies '${source}' into a volume at the first deploy only${readOnly || mount.volume !== undefined ? "" : "; with :ro, each deploy copies later changes too"}`,
      );
    else if (emptyReason !== "")
      reader.reportWarning(
        at,
        keyPath,
        `'${source}' ${emptyReason}, so its volume is empty at the first deploy${fileHint(target)}`,
      );
    return { kind: "volume", volume: name, target, readOnly };
  }

  /** Normalizes a folder path, so that all spellings give the same name: `./data`, `../shared`, `~/data`. */
  #normalizeFolder(source: string): string {
    const { directory, home } = this.#input;
    const path = absolutePath(source, directory, home);
    const relativeToHome = home === undefined ? ".." : posix.relative(home, path);
    if (/^[~/]/.test(source) && !leavesDirectory(relativeToHome)) return posix.join("~", relativeToHome);
    const relative = posix.relative(directory, path);
    return leavesDirectory(relative) ? relative : `./${relative}`;
  }

  #ensureVolume({ folder, volume: declaredVolume }: LocalFolder, parts: readonly string[]): VolumeSpec {
    const existing = this.#volumes.get(folder);
    if (existing !== undefined) return existing;
    const { stack } = this.#input;
    const name = declaredVolume?.name ?? nameVolume(this.#input, folder, folder);
    const initialContents = parts.length === 0 ? {} : { parts };
    const volume = {
      name,
      stack,
      driver: "local",
      driverOpts: {},
      labels: declaredVolume?.labels ?? {},
      external: false,
      folder: { path: folder, ...initialContents, ...(declaredVolume === undefined ? {} : { isDevice: true }) },
    };
    this.#volumes.set(folder, volume);
    return volume;
  }
}

function fileHint(target: string): string {
  return FILE_NAME.test(target) ? "; if it should be a file, create it and deploy again" : "";
}

/**
 * Sets an entry's owner to root and makes it world-readable, like a config. The result then does not depend on which
 * user deploys.
 */
function toWorldReadable<Entry extends FolderEntry | LocalEntry>(entry: Entry): Entry {
  if (entry.kind === "link") return entry;
  const { uid: _uid, gid: _gid, ...rest } = entry;
  const isExecutable = entry.kind === "directory" || (entry.mode & 0o111) !== 0;
  return { ...rest, mode: isExecutable ? 0o555 : 0o444 } as Entry;
}

export function formatPathList(paths: readonly string[]): string {
  const listed = paths.slice(0, MAX_LISTED_PATHS).join(", ");
  return paths.length > MAX_LISTED_PATHS ? `${listed} and ${paths.length - MAX_LISTED_PATHS} more` : listed;
}

function leavesDirectory(relative: string): boolean {
  return relative === ".." || relative.startsWith("../");
}
