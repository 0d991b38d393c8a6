// Lists the files of a project that is sent as it is: its folder without private files, and its production packages.

import { existsSync, lstatSync, readdirSync, readFileSync, realpathSync, statSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { formatPathList } from "#compose/resources/local-mounts.ts";
import type { CollectedFiles, FileRequest } from "#compose/x-davit/function-files.ts";
import { elfArchitectureOf } from "#core/base/elf.ts";
import { DATA_LINK, PACKAGES_FOLDER } from "#core/model/functions/function-files.ts";
import { FOLDER_ROOT } from "#core/model/volumes/folder-contents.ts";
import { type LocalEntry, PROJECT_LIMITS } from "#core/model/volumes/stored-folder.ts";
import { folderContains, isPrivateName } from "./files-rules.ts";
import { DATABASE_FILE, MAX_KEY_FILE_BYTES } from "./files.ts";
import { HIDDEN_BUILD_FOLDER, topFolderOf } from "./frameworks.ts";
import { isInPackage, packageNameOf } from "./packages-rules.ts";
import { findPackage, type InstalledPackage, listPackageFiles, readManifest } from "./packages.ts";
import { SOURCE_FILE_PATTERN } from "./project.ts";
import type { Server } from "./start.ts";

const PRIVATE_KEY = /-----BEGIN [A-Z ]*PRIVATE KEY[A-Z ]*-----(?:\\[rn]|\s)+[\w+/]{4}/;
const KEY_STORE = /\.(?:p12|pfx|jks|ppk|tfstate)$/i;

export type ServerFiles = {
  readonly root: string;
  readonly server: Server;
  /** The packages that the project's own code imports. It cannot run without them. */
  readonly imported: readonly InstalledPackage[];
  /** The packages that the code may need, even if package.json does not list them for production. */
  readonly mentioned: readonly InstalledPackage[];
  readonly hasData: boolean;
};

/** Returns where a path of the project is among the function's files, or undefined if it is not sent. */
export function targetOf({ framework }: Server, path: string): string | undefined {
  const [from, to = ""] =
    Object.entries(framework?.only ?? { ".": "." }).find(([each]) => folderContains(each, path)) ?? [];
  return from === undefined ? undefined : join(to, relative(from, path));
}

/** Adds to `named`, the files that the user or the sources name. Throws if they cannot be sent. */
export function collectServerFiles(input: ServerFiles, named: CollectedFiles): CollectedFiles {
  const { root, server } = input;
  const { only, caches = [] } = server.framework ?? {};
  const walk = new Walk(input);
  for (const entry of named.entries) walk.put(entry);
  for (const [from, to] of Object.entries(only ?? { ".": "." })) walk.add(join(root, from), to);
  for (const path of caches) walk.put({ kind: "directory", path, mode: 0o555 });
  const declared = only === undefined ? productionPackages(input) : [];
  const packages = listPackageFiles(input.imported, root, [...declared, ...input.mentioned, ...walk.linkedPackages]);
  for (const { source, target } of packages.files) walk.addFile(source, target);
  const entries = [...walk.entries.values()];
  const addons = readAddons(only === undefined ? [] : entries);
  const unusable = [...packages.unusable, ...addons.unusable];
  if (!walk.entries.has(targetOf(server, server.entry) ?? ""))
    throw new Error(`${server.entry} is private, and is never sent`);
  const warnings = [
    ...warnOf(
      walk.withheld,
      "databases and links to private or outside files are not sent",
      "Use --data or --files for a database",
    ),
    ...warnOf(
      unusable,
      "these packages fail if they need their native addon, because they have none for Linux with Node-API",
      "Install and build the project on Linux",
    ),
  ];
  const names = Object.keys(only ?? { [FOLDER_ROOT]: "" });
  return {
    ...named,
    entries,
    names,
    warnings,
    packages: { architectures: packages.architectures ?? addons.architectures },
  };
}

/** Takes out the stack's secret files, and the keys that the user has not asked for. */
export function withoutSecrets(files: CollectedFiles, request: FileRequest): CollectedFiles {
  const { secretFiles = [] } = request;
  const secrets = new Set(
    secretFiles.filter((path) => existsSync(path) && statSync(path).isFile()).map((path) => realpathSync(path)),
  );
  const { sent = [], key = [] } = Object.groupBy(files.entries, (entry) => {
    if (entry.kind !== "file" || entry.source === undefined || isInPackage(entry.source)) return "sent";
    const source = realpathSync(entry.source);
    if (secrets.has(source)) return "secret";
    return isKey(source, entry.sizeBytes) && !isRequested(source, entry.path, files, request) ? "key" : "sent";
  });
  const keys = key.map(({ path }) => path);
  return {
    ...files,
    entries: sent,
    warnings: [
      ...files.warnings,
      ...warnOf(keys, "keys are not sent", "Use --secret, or name a key store with --files"),
    ],
  };
}

/** Naming a folder asks for its keys too, unless they would be public or it is the whole project. */
function isRequested(source: string, target: string, { assets }: CollectedFiles, { paths }: FileRequest): boolean {
  const foldersCount = assets === undefined || !folderContains(assets, target);
  return paths
    .map((path) => realpathSync(path))
    .some(
      (path) => path === source || (foldersCount && folderContains(path, source) && relative(path, source) !== target),
    );
}

/** Code and pages may show an example of a key. */
function isKey(path: string, sizeBytes: number): boolean {
  if (KEY_STORE.test(path)) return true;
  if (sizeBytes > MAX_KEY_FILE_BYTES || SOURCE_FILE_PATTERN.test(path) || /\.(?:html|rsc|mdx?)$/.test(path))
    return false;
  return PRIVATE_KEY.test(readFileSync(path, "latin1"));
}

function warnOf(names: readonly string[], problem: string, advice: string): readonly string[] {
  return names.length === 0 ? [] : [`${problem}: ${formatPathList([...new Set(names)])}. ${advice}`];
}

function productionPackages({ root, server }: ServerFiles): readonly InstalledPackage[] {
  const { dependencies = {}, optionalDependencies = {} } = readManifest(root);
  const names = Object.keys({ ...dependencies, ...optionalDependencies }).filter((name) => !name.startsWith("@types/"));
  const missing = names.filter((name) => !(name in optionalDependencies) && findPackage(name, root) === undefined);
  if (missing.length > 0 && (server.framework ?? server.owner) !== undefined)
    throw new Error(
      `packages are not installed: ${formatPathList(missing)}. Install them, for example with \`npm install\``,
    );
  // Prisma generates its client into a hidden package.
  return [...names.sort(), ".prisma"].flatMap((name) => findPackage(name, root) ?? []);
}

/** Examines the native addons that a build has copied from the machine on which it ran. */
function readAddons(entries: readonly LocalEntry[]): {
  readonly architectures: readonly string[] | undefined;
  readonly unusable: readonly string[];
} {
  const addons = entries.filter((entry) => entry.kind === "file").filter(({ path }) => path.endsWith(".node"));
  const found = [...new Set(addons.flatMap(({ read }) => elfArchitectureOf(read()) ?? []))];
  return {
    architectures: found.length === 1 ? found : undefined,
    unusable: found.length === 0 ? addons.map(({ path }) => packageNameOf(`/${path}`) || path) : [],
  };
}

class Walk {
  readonly entries = new Map<string, LocalEntry>();
  readonly withheld: string[] = [];
  /** The installed packages to which the build has links. */
  readonly linkedPackages: InstalledPackage[] = [];
  readonly #input: ServerFiles;
  readonly #skipped: readonly string[];
  readonly #buildFolder: string;
  #bytes = 0;

  constructor(input: ServerFiles) {
    const { framework, entry, owner } = input.server;
    this.#input = input;
    this.#skipped = [...(framework?.caches ?? []), ...(framework?.unused ?? []), ...(input.hasData ? [DATA_LINK] : [])];
    this.#buildFolder = topFolderOf(framework?.file ?? (owner === undefined ? entry : ""));
  }

  add(path: string, target: string): void {
    if (!existsSync(path) || !this.#isSent(path) || this.#skipped.includes(target)) return;
    const stats = lstatSync(path);
    if (stats.isSymbolicLink()) this.#addLink(path, target);
    else if (stats.isFile()) this.addFile(path, target);
    else if (stats.isDirectory()) {
      this.put({ kind: "directory", path: target, mode: 0o555, source: path });
      for (const name of readdirSync(path).sort()) this.add(join(path, name), join(target, name));
    }
  }

  addFile(source: string, path: string): void {
    if (this.entries.has(path)) return;
    const { size, mode } = statSync(source);
    // A package of a workspace is the user's own folder, and may have private files too.
    if (!isInPackage(source)) {
      if (isPrivateName(basename(source))) return;
      if (DATABASE_FILE.test(path)) return void this.withheld.push(path);
    }
    const read = (): Uint8Array => readFileSync(source);
    this.put({ kind: "file", path, mode: (mode & 0o100) === 0 ? 0o444 : 0o555, sizeBytes: size, source, read });
  }

  put(entry: LocalEntry): void {
    if (this.entries.has(entry.path)) return;
    this.entries.set(entry.path, entry);
    this.put({ kind: "directory", path: dirname(entry.path), mode: 0o555 });
    this.#bytes += entry.kind === "file" ? entry.sizeBytes : 0;
    if (this.#bytes > PROJECT_LIMITS.bytes || this.entries.size > PROJECT_LIMITS.entries)
      throw new Error(
        `with ${entry.path} they exceed 1 GiB or ${PROJECT_LIMITS.entries} files and folders. Move tools to devDependencies, and large files out of the project`,
      );
  }

  #addLink(path: string, target: string): void {
    const { root, server } = this.#input;
    const real = realpathSync(path);
    const to = this.#isSent(real) ? targetOf(server, relative(root, real)) : undefined;
    if (to !== undefined) this.put({ kind: "link", path: target, to: relative(dirname(target), to) || "." });
    else if (isInPackage(`/${target}`) && existsSync(join(real, "package.json")))
      this.linkedPackages.push({ name: packageNameOf(`/${target}`), folder: real });
    else this.withheld.push(target);
  }

  /** Only the build may have hidden folders and packages of its own. */
  #isSent(path: string): boolean {
    const names = relative(this.#input.root, path).split("/");
    const isBuild = names[0] === this.#buildFolder;
    return names.every(
      (name) => !isPrivateName(name) || (isBuild && (name === PACKAGES_FOLDER || HIDDEN_BUILD_FOLDER.test(name))),
    );
  }
}
