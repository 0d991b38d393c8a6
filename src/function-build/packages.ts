// Lists the files of installed packages and of all that they depend on, laid out as one node_modules folder. It also
// finds the architectures on which their native addons run. It never runs the packages' code.

import { existsSync, readdirSync, readFileSync, realpathSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { type ElfArchitecture as Architecture, elfArchitectureOf } from "#core/base/elf.ts";

/** `folder` is the package's real path. */
export type InstalledPackage = { readonly name: string; readonly folder: string };
/** `target` is the path among the function's files. */
export type PackageFile = { readonly source: string; readonly target: string };
export type PackageFiles = {
  readonly files: readonly PackageFile[];
  /** Undefined if the packages run on any architecture. */
  readonly architectures: readonly Architecture[] | undefined;
  /** The packages that come along although their native addon cannot run. */
  readonly unusable: readonly string[];
};

type Names = Readonly<Record<string, unknown>>;
type Manifest = {
  readonly main?: string;
  readonly bin?: string | Names;
  readonly scripts?: Names;
  readonly devDependencies?: Names;
  readonly dependencies?: Names;
  readonly optionalDependencies?: Names;
  readonly peerDependencies?: Names;
  readonly peerDependenciesMeta?: Readonly<Record<string, { readonly optional?: boolean } | undefined>>;
  readonly os?: readonly string[];
  readonly libc?: readonly string[];
};
/**
 * A package that still has to be added to the upload. `parents` are the paths, in the upload, of the packages whose
 * node_modules may hold it, the nearest first.
 */
type PendingPackage = InstalledPackage & {
  readonly parents: readonly string[];
  readonly isOptional: boolean;
  readonly mayBeUnused: boolean;
};

const ARCHITECTURES: readonly Architecture[] = ["amd64", "arm64"];
/** Matches the packages that contain one platform's build of another package, such as @img/sharp-linux-x64. */
const LINUX_BUILD = /linux-(x64|arm64)(?:-gnu|-glibc)?$/;
/** Types, source maps and manuals are about half of all files. */
const UNUSED_FILE = /\.d\.[cm]?ts$|\.[cm]?[jt]s\.map$|^(?:readme|changelog|history)\.md$/i;
/** Packages that need each other in conflicting versions could be nested for ever. */
const MAX_NESTING = 20;

/** Finds a package as an import in `folder` would. */
export function findPackage(name: string, folder: string): InstalledPackage | undefined {
  const path = join(folder, "node_modules", name);
  if (existsSync(path) && statSync(path).isDirectory()) return { name, folder: realpathSync(path) };
  return folder === dirname(folder) ? undefined : findPackage(name, dirname(folder));
}

export function readManifest(folder: string): Manifest {
  const path = join(folder, "package.json");
  return existsSync(path) ? (Bun.JSONC.parse(readFileSync(path, "utf8")) as Manifest) : {};
}

/**
 * `projectFolder` has the package.json that lists the optional peer dependencies to include. Throws if a package cannot
 * run, unless only `extras` need it: the program may never load those.
 */
export function listPackageFiles(
  roots: readonly InstalledPackage[],
  projectFolder: string,
  extras: readonly InstalledPackage[] = [],
): PackageFiles {
  const wantedPeers = readManifest(projectFolder).dependencies ?? {};
  const placed = new Map<string, string>();
  const files: PackageFile[] = [];
  let architectures = ARCHITECTURES;
  const unusable: string[] = [];
  const queue = [...roots, ...extras].map((root, index): PendingPackage => ({
    ...root,
    parents: [],
    isOptional: false,
    mayBeUnused: index >= roots.length,
  }));
  for (const request of queue) {
    const place = chooseUploadPath(request, placed);
    if (place === undefined) continue;
    const manifest = readManifest(request.folder);
    const paths = listFiles(request.folder, "");
    const supported = architecturesOf(request.folder, manifest, paths);
    if (request.isOptional && (supported.length === 0 || !isForLinux(manifest))) continue;
    if (request.mayBeUnused && supported.length === 0) unusable.push(request.name);
    else if (!request.isOptional) architectures = architectures.filter((each) => supported.includes(each));
    if (architectures.length === 0) throw new Error(describeMissingAddon(request.name));
    placed.set(place, request.folder);
    files.push(...paths.map((path) => ({ source: join(request.folder, path), target: `${place}/${path}` })));
    const parents = [place, ...request.parents.filter((parent) => place.startsWith(`${parent}/`))];
    queue.push(
      ...dependenciesOf(request.folder, manifest, wantedPeers).map((each) => ({
        ...each,
        parents,
        mayBeUnused: request.mayBeUnused,
        isOptional: each.isOptional || request.isOptional,
      })),
    );
  }
  return { files, unusable, architectures: architectures.length === ARCHITECTURES.length ? undefined : architectures };
}

/**
 * Chooses a package's path in the upload. `placed` maps the paths chosen so far to their local folders. Returns
 * undefined if the dependent package can already import this package from one of those paths.
 */
function chooseUploadPath(
  { name, folder, parents }: PendingPackage,
  placed: ReadonlyMap<string, string>,
): string | undefined {
  const places = [...parents.map((parent) => `${parent}/node_modules/${name}`), `node_modules/${name}`];
  const nearest = places.find((place) => placed.has(place));
  if (nearest === undefined) return places.at(-1);
  if (placed.get(nearest) === folder) return undefined;
  if (parents.length === 0 || parents.length > MAX_NESTING)
    throw new Error(`they need ${name} from both ${folder} and ${placed.get(nearest)}: install one version of it`);
  return places[0];
}

function dependenciesOf(
  folder: string,
  manifest: Manifest,
  wantedPeers: Names,
): readonly Omit<PendingPackage, "parents" | "mayBeUnused">[] {
  const { dependencies = {}, optionalDependencies = {}, peerDependencies, peerDependenciesMeta = {} } = manifest;
  const peers = Object.keys({ ...peerDependencies, ...peerDependenciesMeta }).filter(
    (name) => peerDependenciesMeta[name]?.optional !== true || name in wantedPeers,
  );
  const names = new Set([...Object.keys({ ...dependencies, ...optionalDependencies }), ...peers]);
  return [...names].sort().flatMap((name) => {
    const found = name.startsWith("@types/") ? undefined : findPackage(name, folder);
    return found === undefined ? [] : [{ ...found, isOptional: name in optionalDependencies }];
  });
}

function isForLinux({ os = [], libc = ["glibc"] }: Manifest): boolean {
  return libc.includes("glibc") && (os.includes("linux") || os.every((name) => /^!(?!linux)/.test(name)));
}

/** Leaves out hidden files and links, which could lead to any file of this machine. */
function listFiles(folder: string, prefix: string): readonly string[] {
  const entries = readdirSync(join(folder, prefix), { withFileTypes: true }).sort((a, b) => (a.name < b.name ? -1 : 1));
  return entries.flatMap((entry) => {
    const path = join(prefix, entry.name);
    if (/^\.|\.env$/.test(entry.name) || path === "node_modules" || UNUSED_FILE.test(entry.name)) return [];
    if (entry.isDirectory()) return listFiles(folder, path);
    return entry.isFile() ? [path] : [];
  });
}

/**
 * Returns the architectures on which a package runs. Its native addon is either among its own files, or in a separate
 * optional package for each platform.
 */
function architecturesOf(folder: string, manifest: Manifest, paths: readonly string[]): readonly Architecture[] {
  const builds = Object.keys(manifest.optionalDependencies ?? {}).filter((name) => LINUX_BUILD.test(name));
  const addons = paths.filter((path) => path.endsWith(".node"));
  const hasOwnAddon = paths.includes("binding.gyp") || addons.some((path) => path.startsWith("prebuilds/"));
  if (builds.length === 0 && !hasOwnAddon) return ARCHITECTURES;
  return [
    ...builds
      .filter((name) => findPackage(name, folder) !== undefined)
      .map((name) => (name.includes("linux-x64") ? "amd64" : "arm64")),
    ...addons.filter((path) => !path.includes("musl")).flatMap((path) => architectureOfAddon(join(folder, path)) ?? []),
  ];
}

/** An addon that does not use Node-API works only with the version of Node.js for which it was built. */
function architectureOfAddon(path: string): Architecture | undefined {
  const bytes = readFileSync(path);
  return bytes.includes("napi_") ? elfArchitectureOf(bytes) : undefined;
}

function describeMissingAddon(name: string): string {
  if (name === "better-sqlite3")
    return 'the native addon of better-sqlite3 does not run on Bun. Write import { Database } from "bun:sqlite", which has nearly the same methods';
  return `${name} has no native addon for Linux with Node-API, or none for the architecture of the other addons. Run \`npm install --os=linux --libc=glibc --cpu=x64\` (or arm64, as your nodes are), or deploy a container image instead`;
}
