// Joins a function's code and its files. A folder with index.html and no code gets a bundle that only serves it. Code
// that asks for its own path gets a second bundle for the case that files come along: the first one stays byte for byte
// what earlier releases made, so that an unchanged function keeps its tasks.

import { existsSync, readFileSync, realpathSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import type { CollectedFiles, FunctionProject } from "../../compose/x-davit/function-files.ts";
import { BUNDLE_MAIN, COMPRESSED_SUFFIX } from "../../core/model/function.ts";
import { bundleFunction, type BundleResult, type ModulePaths } from "./bundle.ts";
import { PATH_PLACEHOLDERS, usesOwnPath, withModulePaths } from "./files-rules.ts";
import { collectFiles, ownSourcesOf, type Project, projectRootOf } from "./files.ts";
import { isFolder, readProject } from "./project.ts";

const SITE_CODE = "export default { fetch: (request, env) => env.ASSETS.fetch(request) };\n";
/** Matches the index.html of a project for a tool such as Vite. No browser could run its scripts. */
const UNBUILT_PAGE =
  /<script\b[^>]*\bsrc=["'][^"']+\.(?:tsx?|jsx)["']|<script\b[^>]*\bsrc=["']\/src\/main\.js["']|%PUBLIC_URL%/;

/** `path` is absolute. Messages name files relative to `cwd`. */
export async function bundleWithFiles(path: string, cwd: string): Promise<BundleResult> {
  const { entry, wrangler, problems, warnings, sources } = readProject(path, cwd);
  const { assets } = wrangler ?? {};
  if (entry === undefined && problems.length === 0 && (assets !== undefined || existsSync(join(path, "index.html"))))
    return { ...siteBundle(realpathSync(path), assets), warnings, sources };
  const bundle = await bundleFunction(path, cwd);
  if (bundle.problems.length > 0 || entry === undefined) return bundle;
  const root = isFolder(path) ? realpathSync(path) : projectRootOf(realpathSync(entry));
  const project = { root, sources: bundle.sources };
  const needsPaths = ownSourcesOf(project).some((source) => usesOwnPath(readFileSync(source, "utf8")));
  const withPaths = needsPaths ? await bundleFunction(path, cwd, modulePathsOf(project)) : bundle;
  const settings = { code: withPaths.files, assets, isEarlierForm: bundle.isEarlierForm === true };
  return { ...bundle, problems: withPaths.problems, project: functionProject(project, settings) };
}

function siteBundle(
  root: string,
  ownAssets: FunctionProject["assets"],
): Pick<BundleResult, "files" | "problems" | "project"> {
  if (ownAssets === undefined && UNBUILT_PAGE.test(readFileSync(join(root, "index.html"), "utf8"))) {
    const message = "its index.html is not built yet: build the site, and deploy the result, such as the folder dist";
    return { files: new Map(), problems: [{ message }] };
  }
  const code = new Map([[`${BUNDLE_MAIN}${COMPRESSED_SUFFIX}`, Bun.zstdCompressSync(SITE_CODE)]]);
  const settings = { code, assets: ownAssets ?? { folder: root }, isEarlierForm: false };
  return { files: code, problems: [], project: functionProject({ root, sources: [] }, settings) };
}

function functionProject(
  project: Project,
  settings: Pick<FunctionProject, "code" | "assets" | "isEarlierForm">,
): FunctionProject {
  let collected: CollectedFiles | undefined;
  return {
    ...settings,
    root: project.root,
    collect: (request) => (collected = collectFiles(project, request)),
    collectedEntries: () => collected?.entries ?? [],
  };
}

function modulePathsOf(project: Project): ModulePaths {
  const ownSources = new Set(ownSourcesOf(project));
  const folderOf = (path: string): string | undefined =>
    ownSources.has(path) ? relative(project.root, dirname(path)) : undefined;
  return {
    define: PATH_PLACEHOLDERS,
    rewrite: (code, inputs) => withModulePaths(code, new Map(inputs.map((name) => [name, folderOf(resolve(name))]))),
  };
}
