// Converts bind mounts of local paths, which do not exist on the nodes. Read-only files and folders are sent with the
// stack. Writable ones become volumes. Pure except for reading files.

import { posix } from "node:path";
import type { LocalPathsView } from "#contract/volumes/volumes.ts";
import { hasBackupOrReplica, withSettings } from "#core/commands/volumes/volume-settings.ts";
import { isSystemPath } from "#core/facts/volumes/local-data.ts";
import type { Mount, VolumeMount } from "#core/model/services/mounts.ts";
import type { VolumeSpec } from "#core/model/services/service-spec.ts";
import { FOLDER_ROOT, type FolderEntry } from "#core/model/volumes/folder-contents.ts";
import { type LocalEntry, MAX_MOUNTED_FOLDER_BYTES } from "#core/model/volumes/stored-folder.ts";
import type { FileContent, FolderContents, ReadFile } from "../tree/disk.ts";
import type { SourceLocation } from "../tree/node.ts";
import { absolutePath } from "../tree/paths.ts";
import type { ComposeReader } from "../values/reader.ts";
import { type Configs, TOO_LARGE_TEXT } from "./configs.ts";
import { type DeviceVolume, findDevice } from "./device-volumes.ts";
import { type DeclaredVolumes, nameVolume, type VolumeNamingContext } from "./volumes.ts";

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

/** What the cluster has made of the stack's local paths so far. */
export type DeployedPaths = {
  /** `volume` is the name of the declared volume whose `device` is this folder. A volume with that name also counts. */
  readonly hasVolume: (folder: string, volume?: string) => boolean;
  readonly paths: LocalPathsView;
};

/** One mount of a local path. `needsSeveralNodes` is set if a volume would take away its service's spread or overlap. */
export type LocalSource = {
  readonly source: string;
  readonly isWritable: boolean;
  readonly needsSeveralNodes?: boolean;
  readonly hasPlacement?: boolean;
  /** Whether its service runs as this user, or asks for the right to change owners. */
  readonly canOwn?: (uid: number) => boolean;
  /** All volumes and paths that its service mounts writable. */
  readonly writtenSources?: readonly string[];
};

/** Lazy entries are read only when they are needed, so they may be large. */
type Files =
  | { readonly isLazy: false; readonly entries: readonly FolderEntry[] }
  | { readonly isLazy: true; readonly entries: readonly LocalEntry[] };

/** The local files of a volume. The paths of `entries` start at the absolute path `directory`. */
export type WritableFolder = Files & {
  readonly path: string;
  readonly directory: string;
  /** Set if the folder is too large to send, or cannot be read. `entries` then lacks its databases and these paths. */
  readonly unreadPaths?: readonly string[];
};

const NO_FILES: Files = { isLazy: false, entries: [] };

export type LocalMountsInput = VolumeNamingContext & {
  readonly reader: ComposeReader;
  readonly readFile: ReadFile;
  /** The absolute project directory. */
  readonly directory: string;
  /** The home directory, used to expand ~. */
  readonly home: string | undefined;
  readonly configs: Configs;
  /** Undefined if no cluster was asked. Single files are then copies, and nested folders are separate. */
  readonly deployed: DeployedPaths | undefined;
};

export class LocalMounts {
  readonly #input: LocalMountsInput;
  /** Volumes by folder path. */
  readonly #volumes = new Map<string, VolumeSpec>();
  /** The mounts of all services, including those of inactive profiles, by normalized path. */
  readonly #sources: ReadonlyMap<string, readonly LocalSource[]>;
  readonly writableFolders: WritableFolder[] = [];
  readonly devices: readonly DeviceVolume[];

  constructor(input: LocalMountsInput, sources: readonly LocalSource[], declared: DeclaredVolumes) {
    this.#input = input;
    this.devices = [...declared].flatMap(([key, { spec, folder }]) =>
      folder === undefined ? [] : { key, spec, folder: this.#normalizeFolder(folder) },
    );
    this.#sources = Map.groupBy(sources, ({ source }) => this.#normalizeFolder(source));
  }

  /** The volumes that the services mount instead of writable local folders. */
  get volumes(): readonly VolumeSpec[] {
    return [...this.#volumes.values()];
  }

  read(at: SourceLocation, keyPath: string, mount: LocalMount): Mount | undefined {
    const { reader, readFile, directory, home, configs } = this.#input;
    const { target, mustExist, volume } = mount;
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
        if (this.#isFileInVolume(localFolder)) return this.#mountFile(localFolder, content);
        return configs.mountFile(at, keyPath, { name: source, ...content }, target);
      case "tooLarge":
        if (content.size <= MAX_MOUNTED_FOLDER_BYTES && this.#isFileInVolume(localFolder))
          return this.#mountFile(localFolder, content);
        return reader.reportProblem(at, keyPath, `'${source}' is ${TOO_LARGE_TEXT}: put it into the image`);
      case "failed":
        return reader.reportProblem(at, keyPath, `'${source}' cannot be read: ${content.reason}`);
      case "missing":
        if (mustExist)
          return reader.reportProblem(at, keyPath, `'${source}' does not exist, and create_host_path is false`);
        if (this.#input.deployed?.paths.files.includes(localFolder.folder))
          return this.#mountFile(localFolder, content);
        return this.#mountFolder(localFolder, undefined);
      case "directory":
        return this.#mountFolder(localFolder, content.readContents);
    }
  }

  #isWritable(folder: string): boolean {
    return this.#sources.get(folder)?.some(({ isWritable }) => isWritable) === true;
  }

  #isDeployedAsCopy(folder: string): boolean {
    const { copies = [] } = this.#input.deployed?.paths ?? {};
    return copies.some((name) => /^[./~]/.test(name) && this.#normalizeFolder(name) === folder);
  }

  /** Says why `path` cannot become a part of the volume of `root`, which would tie its services to one node. */
  #obstacleToSharing(path: string, root: string): string | undefined {
    const sources = [...new Set([path, root])].flatMap((folder) => this.#sources.get(folder) ?? []);
    if (this.#sources.get(path)?.some(({ needsSeveralNodes }) => needsSeveralNodes))
      return "a service that mounts it runs several tasks at once, or is a program";
    if (sources.filter(({ hasPlacement }) => hasPlacement).length > 1)
      return "its services have placement rules of their own";
    if (this.#input.deployed?.paths.supportsSubpaths !== true)
      return "a confined stack needs Docker 26 on all nodes for that";
    return this.#isDeployedAsCopy(path)
      ? "it was deployed so, which `davit deploy --force-recreate` changes"
      : undefined;
  }

  #isFileInVolume({ at, keyPath, source, folder, readOnly }: LocalFolder): boolean {
    const { reader, deployed } = this.#input;
    if (deployed === undefined || !this.#isWritable(folder)) return false;
    if (deployed.paths.files.includes(folder) && !this.#isDeployedAsCopy(folder)) return true;
    const obstacle = this.#joinsSeparateData(folder)
      ? "its services have separate data, which may be on different nodes"
      : this.#obstacleToSharing(folder, folder);
    if (obstacle !== undefined && !readOnly)
      reader.reportWarning(
        at,
        keyPath,
        `'${source}' is not writable in the container, because ${obstacle}. Add :ro if the container only reads it`,
      );
    return obstacle === undefined;
  }

  /** As for the members of a database that share a configuration file. They could not all run with that file's volume. */
  #joinsSeparateData(file: string): boolean {
    const { readFile, directory, home } = this.#input;
    const isLocalFile = (source: string): boolean =>
      this.#sources.has(this.#normalizeFolder(source)) &&
      readFile(absolutePath(source, directory, home)).kind === "file";
    const holdsData = (source: string): boolean =>
      this.#normalizeFolder(source) !== file && !isSystemPath(source) && !isLocalFile(source);
    const dataSets = (this.#sources.get(file) ?? [])
      .map(({ writtenSources = [] }) => new Set(writtenSources.filter(holdsData)))
      .filter(({ size }) => size > 0);
    return dataSets.some((one) => dataSets.some((other) => one.isDisjointFrom(other)));
  }

  /** Mounts a writable file, which is the only file of its volume. */
  #mountFile(mount: LocalFolder, content: FileContent): Mount | undefined {
    const path = posix.basename(mount.folder);
    const volume = this.#mountVolume(mount, filesOfFile(path, content), true);
    return volume && { ...volume, subpath: path, noCopy: true };
  }

  /** A read-only folder is copied at each deploy. A writable folder becomes a volume that starts with the local files. */
  #mountFolder(mount: LocalFolder, contents: (() => FolderContents) | undefined): Mount | undefined {
    const { readFile, directory, home } = this.#input;
    const outer = this.#findOuterFolder(mount);
    if (outer !== undefined) {
      const content = readFile(absolutePath(outer, directory, home));
      const outerContents = content.kind === "directory" ? content.readContents : undefined;
      const volume = this.#mountWritableFolder({ ...mount, source: outer, folder: outer }, outerContents);
      return volume && { ...volume, subpath: mount.folder.slice(outer.length).replace(/^\//, ""), noCopy: true };
    }
    if (!mount.readOnly || this.#isWritable(mount.folder)) return this.#mountWritableFolder(mount, contents);
    const folder = contents?.();
    if (folder?.kind === "tooLarge" && folder.listLarge !== undefined)
      return this.#mountLargeFolder(mount, folder.listLarge());
    const entries = folder === undefined ? [] : this.#entriesOf(mount, folder);
    return entries && this.#mountReadOnlyFolder(mount, entries);
  }

  /** Returns the folder whose volume has this one too. Data stays in the volume that has it. */
  #findOuterFolder({ at, keyPath, source, folder, volume }: LocalFolder): string | undefined {
    const { reader, deployed, readFile, directory, home } = this.#input;
    if (deployed === undefined || volume !== undefined) return undefined;
    const isWritable = this.#isWritable(folder);
    const names = folder.split("/");
    const parents = names
      .map((_name, count) => names.slice(0, count).join("/").replace(/^\.$/, "./"))
      .filter((path) => path !== "" && path !== folder && this.#mayContain(path, folder));
    const outer =
      parents.findLast((path) => deployed.hasVolume(path) && (isWritable || this.#isWritable(path))) ??
      parents.find((path) => this.#isWritable(path));
    if (outer === undefined) return undefined;
    const isLinked = [...parents.slice(parents.indexOf(outer) + 1), folder].some((path) => {
      const content = readFile(absolutePath(path, directory, home));
      return /\/\.(\.|git)$/.test(path) || (content.kind === "directory" && content.isLink === true);
    });
    if (isLinked) return undefined;
    const hasOwnVolume = isWritable && deployed.hasVolume(folder);
    if (isWritable && !hasOwnVolume && deployed.hasVolume(outer)) return outer;
    if (!this.#isWritable(outer)) return undefined;
    const obstacle = hasOwnVolume ? "it already has a volume of its own" : this.#obstacleToSharing(folder, outer);
    if (obstacle === undefined) return outer;
    reader.reportWarning(at, keyPath, `'${source}' does not share its files with '${outer}', because ${obstacle}`);
    return undefined;
  }

  /** A declared volume has a nested folder only if it protects its data, or may have that folder's data already. */
  #mayContain(outer: string, folder: string): boolean {
    const { deployed } = this.#input;
    const device = findDevice(this.devices, outer);
    if (device === undefined || hasBackupOrReplica(device)) return true;
    return deployed?.hasVolume(outer) === true && !deployed.hasVolume(folder) && !this.#isDeployedAsCopy(folder);
  }

  #mountWritableFolder(mount: LocalFolder, contents: (() => FolderContents) | undefined): VolumeMount | undefined {
    const { reader, deployed } = this.#input;
    const { at, keyPath, source, target, folder } = mount;
    if (this.#volumes.has(folder)) return this.#mountVolume(mount, NO_FILES);
    const hasVolume = deployed?.hasVolume(folder, mount.volume?.name) === true;
    const small: FolderContents = contents?.() ?? { kind: "ok", entries: [], skippedPaths: [] };
    const large = small.kind === "tooLarge" ? small.listLarge?.() : undefined;
    if (hasVolume && small.kind !== "ok" && large?.kind !== "ok") {
      const { entries = [], unreadPaths = [""] } = small.listPart?.() ?? {};
      const directory = absolutePath(folder, this.#input.directory, this.#input.home);
      this.writableFolders.push({ isLazy: true, entries, unreadPaths, path: folder, directory });
      return this.#mountVolume(mount, NO_FILES);
    }
    if (large !== undefined) {
      const entries = this.#entriesOf(mount, large);
      return entries && this.#mountVolume(mount, { isLazy: true, entries });
    }
    const entries = this.#entriesOf(mount, small);
    if (entries?.length === 0 && !hasVolume)
      reader.warnings.push({
        at,
        path: keyPath,
        message: `'${source}' ${contents === undefined ? "does not exist" : "is empty"}, so its volume is empty at the first deploy${fileHint(target)}`,
        ...(!FILE_NAME.test(target) && { emptyFolder: source }),
      });
    const root = small.kind === "ok" && !hasVolume && deployed !== undefined ? small.emptyRoot : undefined;
    // The user of this machine means nothing to other services, which need the owner that their image has there.
    const keepsOwner =
      root?.kind === "directory" && this.#sources.get(folder)?.some(({ canOwn }) => canOwn?.(root.uid ?? 0)) === true;
    return entries && this.#mountVolume(mount, { isLazy: false, entries: keepsOwner ? [root] : entries });
  }

  /**
   * Returns the folder's entries, which are sent to the nodes. If the folder is too large or unreadable, reports a
   * problem and returns undefined.
   */
  #entriesOf<Entry>(mount: LocalFolder, folderContents: FolderContents<Entry>): readonly Entry[] | undefined {
    const { reader } = this.#input;
    const { at, keyPath, source } = mount;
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
    const message = `'${source}' ${reason}: add it to the image, or copy it into a named volume`;
    return reader.reportProblem(at, keyPath, message);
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
    const entries = this.#entriesOf(mount, contents)?.map(toWorldReadable);
    const stored = entries && this.#input.configs.storeLocalFolder(at, keyPath, folder, entries);
    return stored && { kind: "folder", name: folder, target, ...stored };
  }

  #mountVolume(mount: LocalFolder, files: Files, isFile = false): VolumeMount | undefined {
    const volume = this.#volumes.get(mount.folder) ?? this.#addVolume(mount, files, isFile);
    return volume && { kind: "volume", volume: volume.name, target: mount.target, readOnly: mount.readOnly };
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

  #storeFiles({ at, keyPath, folder }: LocalFolder, files: Files): Partial<VolumeSpec["folder"]> {
    const { configs } = this.#input;
    if (files.entries.length === 0) return {};
    if (files.isLazy) return configs.storeLocalFolder(at, keyPath, folder, files.entries);
    const parts = configs.storeFolder(at, keyPath, folder, files.entries);
    return parts && { parts };
  }

  #addVolume(mount: LocalFolder, files: Files, isFile: boolean): VolumeSpec | undefined {
    const { folder, volume: declaredVolume } = mount;
    const { stack, directory, home, deployed } = this.#input;
    const initialContents = this.#storeFiles(mount, files);
    if (initialContents === undefined) return undefined;
    const path = absolutePath(folder, directory, home);
    // A missing or empty folder, as in a fresh checkout, is no edit.
    if (files.entries.some((entry) => entry.path !== FOLDER_ROOT) && deployed !== undefined)
      this.writableFolders.push({ ...files, path: folder, directory: isFile ? posix.dirname(path) : path });
    const device = findDevice(this.devices, folder);
    const name = declaredVolume?.name ?? nameVolume(this.#input, folder, folder, device?.name);
    const plain: VolumeSpec = {
      name,
      stack,
      driver: "local",
      driverOpts: {},
      labels: {},
      ...(declaredVolume?.perReplica && { perReplica: true }),
      external: false,
      folder: {
        path: folder,
        ...initialContents,
        ...(isFile && { isFile }),
        ...(declaredVolume === undefined ? {} : { isDevice: true }),
      },
    };
    const volume = withSettings(plain, device ?? plain);
    this.#volumes.set(folder, volume);
    return volume;
  }
}

function filesOfFile(path: string, content: FileContent): Files {
  if (content.kind !== "file" && content.kind !== "tooLarge") return NO_FILES;
  const file = { kind: "file", path, mode: 0o644, ...content.permissions } as const;
  if (content.kind === "tooLarge")
    return content.read === undefined
      ? NO_FILES
      : { isLazy: true, entries: [{ ...file, sizeBytes: content.size, read: content.read }] };
  return { isLazy: true, entries: [{ ...file, sizeBytes: content.bytes.length, read: () => content.bytes }] };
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
