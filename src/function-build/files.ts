// Decides which files of a project are uploaded with a function: `public/`, the files that the sources name by a
// relative path, the static files to serve ("assets"), and the paths that the user lists. It reads the sources as text
// and runs none of them.

import { readdirSync, readFileSync, realpathSync, type Stats, statSync } from "node:fs";
import { basename, dirname, join, relative, resolve } from "node:path";
import { formatPathList } from "#compose/resources/local-mounts.ts";
import type { CollectedFiles, FileRequest } from "#compose/x-davit/function-files.ts";
import { reasonOf } from "#core/base/errors.ts";
import { DATA_LINK, PACKAGES_FOLDER } from "#core/model/functions/function-files.ts";
import { FOLDER_ROOT } from "#core/model/volumes/folder-contents.ts";
import {
  type FolderLimits,
  type LocalEntry,
  MAX_STORED_FOLDER_BYTES,
  MAX_STORED_FOLDER_ENTRIES,
} from "#core/model/volumes/stored-folder.ts";
import { tryRead } from "#disk/read-file.ts";
import { findPathReferences, findServingCalls, folderContains, isPrivateName, usesOwnPath } from "./files-rules.ts";
import { listPackageFiles, type PackageFile } from "./packages.ts";
import { hasProjectFile } from "./project.ts";
import { findServerCode, isApiScript } from "./server-code.ts";
import type { Unbundled } from "./unbundled.ts";

/** `root` becomes the function's working directory. `sources` are the bundled files. All paths are absolute. */
export type Project = {
  readonly root: string;
  readonly sources: readonly string[];
  readonly unbundled?: Unbundled | undefined;
};

/** Folders that hold a project's code, and are not projects themselves. */
const CODE_FOLDER = /^(src|dist|build|out|lib|bin|app|api|server|backend|functions|worker)$/;
/** A database that the code opens by name is most likely the developer's own, and would be read-only in the cluster. */
export const DATABASE_FILE = /\.(db|sqlite3?)(-wal|-shm|-journal)?$/i;
/** The folder in the upload for assets that lie outside the project. */
const OUTSIDE_ASSETS = "davit-assets";
export const MAX_KEY_FILE_BYTES = 64 * 1024;
const BUNDLE_LIMITS: FolderLimits = { bytes: MAX_STORED_FOLDER_BYTES, entries: MAX_STORED_FOLDER_ENTRIES };

/** Returns the project folder of an entry file: its own folder, or the one above folders such as `src`. */
export function projectRootOf(entry: string): string {
  for (let folder = dirname(entry); ; folder = dirname(folder)) {
    if (hasProjectFile(folder)) return folder;
    if (!CODE_FOLDER.test(basename(folder))) return dirname(entry).replace(/(?<=.)\/src$/, "");
  }
}

/** Returns the sources that are the project's own code. */
export function ownSourcesOf({ root, sources }: Project): readonly string[] {
  return [...new Set(sources)].filter(
    (path) =>
      folderContains(root, path) && /\.[cm]?[jt]sx?$/.test(path) && !relative(root, path).includes("node_modules/"),
  );
}

/** Never throws: a file that cannot be read, or an exceeded size limit, is returned in `problems`. */
export function collectFiles(project: Project, request: FileRequest, limits = BUNDLE_LIMITS): CollectedFiles {
  const collector = new Collector(project.root, request.hasData, limits);
  try {
    const assets = request.assets === undefined ? undefined : collector.addAssets(request.assets);
    for (const path of request.paths) collector.addListed(path);
    const unbundled = request.findsFiles ? project.unbundled : undefined;
    if (request.findsFiles) addReferencedFiles(collector, project);
    const packages = unbundled && listPackageFiles(unbundled.packages, project.root);
    for (const path of unbundled?.sources ?? []) collector.addFound(path);
    if (assets !== undefined) collector.excludeServerCode(assets, project, request);
    if (unbundled === undefined || packages === undefined) return collector.result(assets);
    const { files, architectures } = packages;
    collector.addPackages(files);
    const result = collector.result(assets);
    return { ...result, warnings: [...result.warnings, ...unbundled.warnings], packages: { architectures } };
  } catch (error) {
    return { entries: [], names: [], warnings: [], problems: [reasonOf(error)] };
  }
}

function addReferencedFiles(collector: Collector, project: Project): void {
  const { root } = project;
  const sources = new Set(project.sources);
  collector.addFound(join(root, "public"));
  for (const source of ownSourcesOf({ root, sources: [...sources, ...(project.unbundled?.sources ?? [])] })) {
    const text = readFileSync(source, "utf8");
    const references = findPathReferences(text);
    for (const strings of findServingCalls(text))
      collector.noteServed(strings.flatMap((path) => [resolve(dirname(source), path), resolve(root, path)]));
    if (usesOwnPath(text)) collector.keepFolder(dirname(source));
    for (const reference of references)
      for (const path of new Set([resolve(dirname(source), reference), resolve(root, reference)])) {
        const isAncestor = reference !== "." && folderContains(path, source);
        const isCode = sources.has(path) && /\.[cm]?[jt]sx?$/.test(path);
        if (!isAncestor && !isCode) collector.addFound(path);
      }
  }
}

class Collector {
  readonly #root: string;
  readonly #hasData: boolean;
  readonly #limits: FolderLimits;
  readonly #entries = new Map<string, LocalEntry>();
  readonly #names = new Set<string>();
  readonly #needed = new Set<string>();
  readonly #served: string[] = [];
  readonly #warnings = new Set<string>();
  /** Folders that must exist if any file is uploaded, so that a path such as `${__dirname}/../public` resolves. */
  readonly #keptFolders = new Set<string>();
  #bytes = 0;

  constructor(root: string, hasData: boolean, limits: FolderLimits) {
    this.#limits = limits;
    this.#root = root;
    this.#hasData = hasData;
  }

  /** Returns the folder's path among the function's files. */
  addAssets(folder: string): string {
    if (statOf(folder)?.isDirectory() !== true) throw new Error(`the folder of assets ${folder} does not exist`);
    const source = realpathSync(folder);
    this.#needed.add(join(source, "index.html"));
    const target = folderContains(this.#root, source) ? this.#targetOf(source) : OUTSIDE_ASSETS;
    this.#add(source, target, { boundary: target === OUTSIDE_ASSETS ? source : this.#root, isNamedByUser: true });
    return target;
  }

  addListed(listedPath: string): void {
    if (statOf(listedPath) === undefined) throw new Error(`${listedPath} does not exist`);
    const path = withRealFolder(listedPath);
    if (!folderContains(this.#root, path)) throw new Error(`${path} is outside the project ${this.#root}`);
    const target = this.#targetOf(path);
    if (target !== FOLDER_ROOT && this.#isPrivate(path, this.#root))
      throw new Error(
        `${target} is hidden, private or a link to outside the project, and is never sent: use a secret or a variable`,
      );
    if (this.#isData(target)) throw new Error(`${target} is where the function's data is mounted`);
    this.#add(path, target, { boundary: this.#root, isNamedByUser: true });
  }

  /** Adds a path that the sources seem to name, if it exists. */
  addFound(path: string): void {
    const stats = statOf(path);
    if (stats === undefined) return;
    this.#needed.add(path);
    const target = this.#targetOf(path);
    if (!folderContains(this.#root, path)) {
      if (stats.isFile()) this.#warnings.add(`${target} is not sent, because it is outside the project ${this.#root}`);
    } else if (!this.#isData(target))
      this.#addUnlessExcluded(path, target, { boundary: this.#root, isNamedByUser: false });
  }

  addPackages(files: readonly PackageFile[]): void {
    for (const { source, target } of files) this.#addFile(source, target, statSync(source));
    if (files.length > 0) this.#names.add(PACKAGES_FOLDER);
  }

  /**
   * Throws if the assets contain server code that the user has not listed. If the user wants only the assets, or has
   * chosen which of these files to publish, it leaves the rest out instead.
   */
  excludeServerCode(assets: string, { sources, unbundled }: Project, { paths, findsFiles }: FileRequest): void {
    const files = [...this.#entries.values()].flatMap((entry) =>
      entry.kind === "file" && folderContains(assets, entry.path)
        ? { entry, path: relative(assets, entry.path), readText: () => new TextDecoder().decode(entry.read()) }
        : [],
    );
    const serverCode = findServerCode(files);
    const listed = paths.map((path) => this.#targetOf(withRealFolder(path)));
    const found = files.filter((file) => serverCode.has(file) || file.entry.source === sources[0]);
    const isUnlisted = ({ entry }: { readonly entry: LocalEntry }): boolean =>
      !listed.some((path) => folderContains(path, entry.path));
    const unlisted = found.filter(isUnlisted);
    const scripts = files.filter((file) => isApiScript(file.path) && !found.includes(file) && isUnlisted(file));
    if (scripts.length > 0)
      this.#warnings.add(
        `every visitor can read ${formatPathList(scripts.map(({ path }) => path))}: scripts in api/ do not run. Move a handler out, and deploy it as a function. Name a browser's script with --files`,
      );
    if (unlisted.length === 0) return;
    const names = formatPathList(unlisted.map(({ path }) => path));
    // A function that is not bundled whole may need these files to run.
    const isBundled = unbundled === undefined;
    if (findsFiles && !(isBundled && unlisted.length < found.length)) {
      const remedy =
        isBundled && paths.length === 0
          ? "To send only the other static files, add --files none (in a Compose file, files: false)"
          : "Move it out of the folder of static files, or name another folder with --assets";
      throw new Error(
        `every visitor could read the server code in ${names}. ${remedy}. To publish a file as text, name it with --files instead`,
      );
    }
    for (const { entry } of unlisted) this.#entries.delete(entry.path);
    this.#warnings.add(`server code is left out of the static files: ${names}`);
  }

  /** The code serves one of these paths. If none is a folder, it may serve any part of the project. */
  noteServed(paths: readonly string[]): void {
    const folders = paths.filter((path) => statOf(path)?.isDirectory());
    this.#served.push(...(folders.length === 0 ? [this.#root] : folders));
  }

  keepFolder(path: string): void {
    if (path !== this.#root) this.#keptFolders.add(this.#targetOf(path));
  }

  result(assets: string | undefined): CollectedFiles {
    if (this.#entries.size > 0) for (const path of this.#keptFolders) this.#addDirectory(path);
    const names = [...this.#names].filter((name) => !ancestorsOf(name).some((parent) => this.#names.has(parent)));
    return {
      entries: [...this.#entries.values()],
      names: names.sort(),
      needed: [...this.#needed],
      served: this.#served,
      ...(assets === undefined ? {} : { assets }),
      warnings: [...this.#warnings],
      problems: [],
    };
  }

  #addUnlessExcluded(path: string, target: string, walk: WalkOptions): void {
    if (this.#entries.get(target)?.kind === "file") return;
    if (path !== walk.boundary && this.#isPrivate(path, walk.boundary)) {
      if (!isPrivateName(basename(path)) && !target.split("/").some(isPrivateName))
        this.#warnings.add(`${target} is not sent, because it is a private key or a link to a private or outside file`);
    } else if (!walk.isNamedByUser && DATABASE_FILE.test(target))
      this.#warnings.add(
        `the database ${target.replace(/-\w+$/, "")} is not sent. To keep what the function writes, open it in ${DATA_LINK}/ and add --data. To send it read-only, name it with --files`,
      );
    else this.#add(path, target, walk);
  }

  #add(path: string, target: string, walk: WalkOptions): void {
    const stats = statOf(path);
    if (stats?.isFile() === true) this.#addFile(path, target, stats);
    else if (stats?.isDirectory() === true) {
      const realPath = realpathSync(path);
      const { parents = [] } = walk;
      if (parents.includes(realPath)) throw new Error(`the link ${target} leads to a folder that contains it`);
      this.#addDirectory(target);
      this.#put({ kind: "directory", path: target, mode: 0o555, source: path });
      for (const name of readdirSync(path).sort()) {
        const child = target === FOLDER_ROOT ? name : `${target}/${name}`;
        if (!this.#isData(child))
          this.#addUnlessExcluded(join(path, name), child, { ...walk, parents: [...parents, realPath] });
      }
    } else return;
    this.#names.add(target);
  }

  #addFile(path: string, target: string, { size, mode }: Stats): void {
    if (this.#entries.has(target)) return;
    this.#addDirectory(dirname(target));
    this.#bytes += size;
    if (this.#bytes > this.#limits.bytes)
      throw new Error(
        `with ${target} they have more than ${this.#limits.bytes / 1_048_576} MiB. Put large files into a volume`,
      );
    this.#put({
      kind: "file",
      path: target,
      // Some packages start a program of their own.
      mode: target.startsWith(`${PACKAGES_FOLDER}/`) && (mode & 0o100) !== 0 ? 0o555 : 0o444,
      sizeBytes: size,
      source: path,
      read: () => readFileSync(path),
    });
  }

  #addDirectory(target: string): void {
    for (const path of [target, ...ancestorsOf(target)])
      if (!this.#entries.has(path)) this.#put({ kind: "directory", path, mode: 0o555 });
  }

  #put(entry: LocalEntry): void {
    this.#entries.set(entry.path, entry);
    if (this.#entries.size > this.#limits.entries)
      throw new Error(`with ${entry.path} there are more than ${this.#limits.entries} files and folders`);
  }

  /** Whether a file must not be uploaded. For a symbolic link, the link's target is checked too. */
  #isPrivate(path: string, boundary: string): boolean {
    const stats = statOf(path);
    if (stats === undefined) return false;
    const realPath = realpathSync(path);
    if (!folderContains(boundary, realPath)) return true;
    if ([path, realPath].some((each) => relative(boundary, each).split("/").some(isPrivateName))) return true;
    const mayBeKey = stats.isFile() && stats.size <= MAX_KEY_FILE_BYTES && /(\.pem|\.key|\/id_\w+)$/i.test(realPath);
    return mayBeKey && readFileSync(realPath, "latin1").includes("PRIVATE KEY");
  }

  #isData(target: string): boolean {
    return this.#hasData && target.split("/")[0] === DATA_LINK;
  }

  #targetOf(path: string): string {
    return relative(this.#root, path) || FOLDER_ROOT;
  }
}

/** Links may not leave `boundary`. `parents` are the real paths of the folders that are being read. */
type WalkOptions = { readonly boundary: string; readonly isNamedByUser: boolean; readonly parents?: readonly string[] };

/** Returns undefined also for a text that cannot be a path, because any string of a source is tried. */
function statOf(path: string): Stats | undefined {
  return tryRead(() => statSync(path));
}

function withRealFolder(path: string): string {
  return join(realpathSync(dirname(path)), basename(path));
}

function ancestorsOf(path: string): readonly string[] {
  return path === FOLDER_ROOT ? [] : [dirname(path), ...ancestorsOf(dirname(path))];
}
