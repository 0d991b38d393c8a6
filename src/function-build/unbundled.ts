// Decides which parts of a function cannot be bundled, and must be uploaded as files. If one package needs its own
// files on disk, all packages are uploaded as files. If the function loads its own code at run time, its sources are
// uploaded too. Where possible, no module is both bundled and uploaded, because it would then be loaded twice, each
// time with its own state.

import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import type { BundleAnalysis } from "./bundle.ts";
import { findPathReferences, folderContains, isPrivateName } from "./files-rules.ts";
import {
  hasComputedLoad,
  isInPackage,
  loadsCodeAtRunTime,
  needsOwnFolder,
  packageNameOf,
  possiblePackageNames,
} from "./packages-rules.ts";
import { findPackage, type InstalledPackage } from "./packages.ts";
import { isFolder, SOURCE_FILE_PATTERN } from "./project.ts";

export type Unbundled = {
  /** The packages that the project's code names. */
  readonly packages: readonly InstalledPackage[];
  /** The project's source files that are uploaded, with the files that they need in order to load. */
  readonly sources: readonly string[];
  /** True if the entry file is among `sources`, and runs from that uploaded file instead of from the bundle. */
  readonly runsFromSources: boolean;
  readonly warnings: readonly string[];
};

/** The code in these folders is for browsers. */
const BROWSER_FOLDER = /^(?:public|static|assets)(?:\/|$)/;
const READS_OWN_FOLDER = /\breaddir(?:Sync)?\(\s*(?:__dirname|import\.meta\.dir(?:name)?)\s*[,)]/;
const COMPUTED_PREFIX = /\b(?:require|import)\(\s*["'](\.[^"'\n]*\/)[^"'/\n]*["']\s*\+/g;
/** Matches code that works only if it is bundled: decorators, `Deno.`, and the imports of other runtimes. */
const NEEDS_BUNDLER = /^\s*@[A-Z]\w*\(|\bDeno\.|["'](?:npm|jsr|cloudflare):/m;

/** Returns undefined if the bundle is all that the program needs. */
export function findUnbundled(root: string, analysis: BundleAnalysis): Unbundled | undefined {
  const own = analysis.inputs.filter((path) => !isInPackage(path));
  const ownCode = own.filter((path) => SOURCE_FILE_PATTERN.test(path));
  const packageFiles = analysis.usedInputs.filter((path) => isInPackage(path) && /\.(?:[cm]?js|node)$/.test(path));
  const hasLoader = ownCode.some((path) => loadsCodeAtRunTime(textOf(path))) || hasFolderLoader(packageFiles);
  const loaded = hasLoader
    ? withImports(
        root,
        ownCode.flatMap((path) => codeNamedBy(root, path)),
      )
    : [];
  const needsPackages =
    analysis.obstacle !== undefined ||
    ownCode.some((path) => hasComputedLoad(textOf(path))) ||
    packageFiles.some((path) => needsOwnFolder(path, textOf(path)));
  const packages = packagesNamedBy([...ownCode, ...loaded.filter((path) => SOURCE_FILE_PATTERN.test(path))]);
  if (loaded.length === 0)
    return needsPackages && packages.length > 0
      ? { packages, sources: [], runsFromSources: false, warnings: [] }
      : undefined;
  const runsFromSources = !analysis.usesPathAliases && own.every((path) => runsWithoutBundler(root, path));
  const shared = runsFromSources ? [] : loaded.filter((path) => ownCode.includes(path));
  const warnings = shared
    .slice(0, 1)
    .map(
      (path) =>
        `${relative(root, path)} is bundled, and may be loaded a second time from its file, with its own state. Import all code by name, or compile the project to JavaScript and deploy the result`,
    );
  const sources = withManifests(root, runsFromSources ? [...own, ...loaded] : loaded);
  return { packages, sources, runsFromSources, warnings };
}

function textOf(path: string): string {
  return path.endsWith(".node") ? "" : readFileSync(path, "utf8");
}

/** Whether one package both lists folders and loads code by a computed path, as @fastify/autoload does. */
function hasFolderLoader(packageFiles: readonly string[]): boolean {
  return [...Map.groupBy(packageFiles, packageNameOf).values()]
    .map((paths) => paths.map(textOf))
    .some((texts) => texts.some((text) => text.includes("readdir")) && texts.some(hasComputedLoad));
}

export function runsWithoutBundler(root: string, path: string): boolean {
  if (!isSendable(root, path)) return false;
  return path.endsWith(".json") || (/\.[cm]?[jt]s$/.test(path) && !NEEDS_BUNDLER.test(textOf(path)));
}

function isSendable(root: string, path: string): boolean {
  return folderContains(root, path) && !relative(root, path).split("/").some(isPrivateName);
}

/** Returns the code files that the strings of a source name, directly or by their folder. */
function codeNamedBy(root: string, source: string): readonly string[] {
  const text = textOf(source);
  const references = [
    ...findPathReferences(text).map((reference) => reference.replace(/[^/]*\*.*/, "")),
    ...[...text.matchAll(COMPUTED_PREFIX)].map(([, prefix = ""]) => prefix),
  ].filter((reference) => /[^./]/.test(reference));
  const paths = references
    .flatMap((reference) => [resolve(dirname(source), reference), resolve(root, reference)])
    .filter((path) => !folderContains(path, source));
  return [...paths, ...(READS_OWN_FOLDER.test(text) ? [dirname(source)] : [])].flatMap((path) => codeIn(root, path));
}

function codeIn(root: string, path: string): readonly string[] {
  if (!existsSync(path) || !isSendable(root, path) || BROWSER_FOLDER.test(relative(root, path))) return [];
  if (!isFolder(path)) return SOURCE_FILE_PATTERN.test(path) && !/\.d\.[cm]?ts$/.test(path) ? [path] : [];
  return readdirSync(path, { withFileTypes: true })
    .filter((entry) => !entry.isSymbolicLink())
    .flatMap(({ name }) => codeIn(root, join(path, name)));
}

/** Adds the project's files that these files import or name, and so on. */
function withImports(root: string, paths: readonly string[]): readonly string[] {
  const found = new Set(paths);
  for (const path of found) {
    if (!SOURCE_FILE_PATTERN.test(path)) continue;
    const specifiers = textOf(path).matchAll(/\b(?:from|import|require)\s*\(?\s*["']([.#][^"'\n]*)["']/g);
    const imported = [...specifiers].flatMap(([, specifier = ""]) => resolveIfPossible(specifier, dirname(path)) ?? []);
    for (const each of [...imported, ...codeNamedBy(root, path)]) if (isSendable(root, each)) found.add(each);
  }
  return [...found].sort();
}

export function resolveIfPossible(specifier: string, folder: string): string | undefined {
  try {
    return Bun.resolveSync(specifier, folder);
  } catch {
    // The text may be a comment. A real import fails with its own message when it is loaded.
    return undefined;
  }
}

/** Adds the package.json files above these paths, because the nearest one says whether a file is an ES module. */
function withManifests(root: string, paths: readonly string[]): readonly string[] {
  const folders = new Set(paths.map((path) => dirname(path)));
  for (const folder of folders) if (folder !== root) folders.add(dirname(folder));
  const manifests = [...folders].map((folder) => join(folder, "package.json")).filter((path) => existsSync(path));
  return [...new Set([...paths, ...manifests])];
}

export function packagesNamedBy(sources: readonly string[]): readonly InstalledPackage[] {
  const packages = sources.flatMap((path) =>
    possiblePackageNames(textOf(path)).flatMap((name) => findPackage(name, dirname(path)) ?? []),
  );
  return packages.sort((a, b) => (a.name < b.name ? -1 : 1));
}
