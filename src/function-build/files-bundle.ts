// Bundles a function's code, and collects the project files that are uploaded with it. A folder with index.html and no
// code gets a bundle that only serves the folder. Code is bundled a second time if it uses its own path (`__dirname`),
// or if its packages are uploaded as files. The first bundle is identical to that of earlier releases, and is used if
// no files are uploaded, so that an unchanged function keeps its tasks.

import { existsSync, readFileSync, realpathSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import type { CollectedFiles, FileRequest, FunctionProject } from "#compose/x-davit/function-files.ts";
import { BUNDLE_MAIN, COMPRESSED_SUFFIX, LOADED_EXPORTS } from "#core/model/functions/function.ts";
import { type BundleAnalysis, bundleFunction, type BundleResult, type ModulePaths, readSource } from "./bundle.ts";
import { PATH_PLACEHOLDERS, usesOwnPath, withModulePaths } from "./files-rules.ts";
import { collectFiles, ownSourcesOf, type Project, projectRootOf } from "./files.ts";
import { withoutIgnored } from "./ignored-files.ts";
import { isInPackage } from "./packages-rules.ts";
import { pitfallWarnings } from "./pitfalls.ts";
import { hasFinishedPage, isFolder, readProject } from "./project.ts";
import { findUnbundled } from "./unbundled.ts";
import { findProjectWrites, writesOutsideData } from "./writes.ts";

type Collection = { readonly files: CollectedFiles; readonly code: BundleResult["files"] };

const SITE_CODE = "export default { fetch: (request, env) => env.ASSETS.fetch(request) };\n";

/** `path` is absolute. Messages name files relative to `cwd`. */
export async function bundleWithFiles(path: string, cwd: string): Promise<BundleResult> {
  const { entry, wrangler, problems, warnings, sources } = readProject(path, cwd);
  const { assets } = wrangler ?? {};
  if (entry === undefined && problems.length === 0 && (assets !== undefined || existsSync(join(path, "index.html"))))
    return { ...siteBundle(realpathSync(path), assets), warnings, sources };
  const bundle = await bundleFunction(path, cwd);
  const { analysis } = bundle;
  if (analysis === undefined || bundle.problems.length > 0 || entry === undefined) return bundle;
  const root = isFolder(path) ? realpathSync(path) : projectRootOf(realpathSync(entry));
  const project = { root, sources: bundle.sources, unbundled: findUnbundled(root, analysis) };
  const withFiles = await bundleForFiles({ path, cwd, entry: realpathSync(entry) }, project, bundle, analysis);
  if (withFiles.problems.length > 0) return { ...bundle, problems: withFiles.problems };
  const texts = ownSourcesOf({ root, sources: [...analysis.inputs, ...(project.unbundled?.sources ?? [])] }).map(
    (source) => readSource(source, cwd),
  );
  const writes = { places: texts.flatMap(findProjectWrites), areOutsideData: writesOutsideData(texts) };
  // With `isEarlierForm`, files come along only on request.
  const settings = { assets, writes, isEarlierForm: bundle.isEarlierForm === true };
  // If the packages are not uploaded as files, only the first bundle can run, because it contains them.
  const collect = (request: FileRequest): Collection => {
    const files = collectFiles(project, request);
    if (request.findsFiles || project.unbundled === undefined) return { files, code: withFiles.files };
    const obstacles =
      analysis.obstacle === undefined ? [] : [`${analysis.obstacle}. Remove --files none, or files: false`];
    return { files: { ...files, problems: [...files.problems, ...obstacles] }, code: bundle.files };
  };
  return { ...bundle, project: functionProject(root, settings, collect) };
}

/**
 * Returns the bundle to use if the project's files are uploaded too. That is `first`, unless a second one is needed.
 */
async function bundleForFiles(
  { path, cwd, entry }: { readonly path: string; readonly cwd: string; readonly entry: string },
  project: Project,
  first: BundleResult,
  { inputs, isMain }: BundleAnalysis,
): Promise<Pick<BundleResult, "files" | "problems">> {
  const { root, unbundled } = project;
  if (unbundled?.runsFromSources === true)
    return { files: bundleOf(loaderCode(relative(root, entry), isMain)), problems: [] };
  const needsPaths = ownSourcesOf(project).some((source) => usesOwnPath(readFileSync(source, "utf8")));
  const options = {
    paths: needsPaths ? modulePathsOf(project) : undefined,
    // The packages that these sources import are uploaded as files, and stay out of the bundle.
    importersOfFiles: unbundled && new Set(inputs.filter((input) => !isInPackage(input))),
  };
  const bundle = needsPaths || unbundled !== undefined ? await bundleFunction(path, cwd, options) : first;
  const message = bundle.analysis?.obstacle;
  return message === undefined ? bundle : { files: new Map(), problems: [{ message }] };
}

/** Returns the code of a small loader, which imports the uploaded entry file at run time. */
function loaderCode(entry: string, isMain: boolean): string {
  return `const path = require("node:fs").realpathSync(${JSON.stringify(entry)});
${isMain ? "Bun.main = process.argv[1] = path;" : ""}
export const ${LOADED_EXPORTS} = await import(path);
`;
}

export function bundleOf(code: string): BundleResult["files"] {
  return new Map([[`${BUNDLE_MAIN}${COMPRESSED_SUFFIX}`, Bun.zstdCompressSync(code)]]);
}

export function siteBundle(
  root: string,
  ownAssets: FunctionProject["assets"],
): Pick<BundleResult, "files" | "problems" | "project"> {
  if (ownAssets === undefined && !hasFinishedPage(root)) {
    const message = "its index.html is not built yet: build the site, and deploy the result, such as the folder dist";
    return { files: new Map(), problems: [{ message }] };
  }
  const code = bundleOf(SITE_CODE);
  const settings = {
    assets: ownAssets ?? { folder: root },
    writes: { places: [], areOutsideData: false },
    isEarlierForm: false,
  };
  const collect = (request: FileRequest): Collection => ({ files: collectFiles({ root, sources: [] }, request), code });
  return { files: code, problems: [], project: functionProject(root, settings, collect) };
}

export function functionProject(
  root: string,
  settings: Pick<FunctionProject, "assets" | "writes" | "isEarlierForm">,
  collect: (request: FileRequest) => Collection,
): FunctionProject {
  let last: Collection | undefined;
  return {
    ...settings,
    root,
    collect: (request) => {
      const { files, code } = collect(request);
      last = { files: withoutIgnored(root, files, request), code };
      return last.files;
    },
    warningsFor: (spec) => pitfallWarnings(root, spec),
    collectedEntries: () => last?.files.entries ?? [],
    collectedCode: () => last?.code ?? new Map(),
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
