// Chooses the form of a function. A project is sent as it is, and its bundle is only a loader for its start file. A
// single file, a Worker, and sources that must be compiled are bundled. Projects are not bundled, because no search of
// their sources finds everything that bundling would break.

import { existsSync, realpathSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import type { CollectedFiles, FileRequest } from "#compose/x-davit/function-files.ts";
import { reasonOf } from "#core/base/errors.ts";
import {
  DATA_FOLDER,
  DATA_LINK,
  FILE_VARIABLES,
  START_AUTO,
  START_BUNDLE,
  WORKING_DIRECTORY,
} from "#core/model/functions/function-files.ts";
import { LOADED_EXPORTS, RUNTIME_VARIABLES } from "#core/model/functions/function.ts";
import { PROJECT_LIMITS } from "#core/model/volumes/stored-folder.ts";
import { listSources, warnOfOldBuild } from "./build-age.ts";
import { collectServerFiles, targetOf, withoutSecrets } from "./built-files.ts";
import { type BundleResult, readSource } from "./bundle.ts";
import { bundleOf, bundleWithFiles, functionProject, siteBundle } from "./files-bundle.ts";
import { folderContains } from "./files-rules.ts";
import { collectFiles } from "./files.ts";
import { BUILD_FOLDERS, type Framework, topFolderOf } from "./frameworks.ts";
import { type OwnCode, readOwnCode } from "./own-code.ts";
import { withoutCommentLines } from "./packages-rules.ts";
import { readManifest } from "./packages.ts";
import { isFolder, readProject, SOURCE_FILE_PATTERN } from "./project.ts";
import { findStart, type Server } from "./start.ts";
import { packagesNamedBy } from "./unbundled.ts";
import { findUnsupported } from "./unsupported.ts";
import { findProjectWrites, writesOutsideData } from "./writes.ts";

const STAYS_BUNDLED =
  "it is bundled, so it may lack files. To send the built project as it is, add --start auto, or in a Compose file start: auto. The value bundle ends this warning";
const DATA_IMPORT = "the volume takes the place of data/, so move code and JSON out of it: the program imports";
const NO_CODE: OwnCode = { modules: [], files: [], packages: [], uncompiled: [], hasDefaultExport: false };
/** Where other platforms look for the functions of a site. */
const FUNCTION_FOLDERS = ["api", "functions", "netlify/functions"];

/**
 * `path` is absolute. Without `start`, the function may have been deployed by an earlier release, so it is bundled if
 * that is possible. Errors are returned as problems.
 */
export async function prepareFunction(
  path: string,
  cwd: string,
  start: string | undefined,
  hasData = false,
): Promise<BundleResult> {
  if (start === START_BUNDLE) return await bundleWithFiles(path, cwd);
  const { project, missingBuild } = readBuiltProject(path, cwd, start ?? START_AUTO, hasData);
  if (project !== undefined && start !== undefined) return project;
  const bundle = await bundleWithFiles(path, cwd);
  const withWarning = (message: string): BundleResult => ({ ...bundle, warnings: [...bundle.warnings, { message }] });
  if (project !== undefined) return bundle.problems.length > 0 ? project : withWarning(STAYS_BUNDLED);
  if (missingBuild === undefined) return bundle;
  return bundle.problems.length > 0
    ? refusal(path, missingBuild)
    : withWarning(`its sources are used, because ${missingBuild}`);
}

function refusal(path: string, message: string): BundleResult {
  return { files: new Map(), problems: [{ message }], warnings: [], sources: [path] };
}

function readBuiltProject(
  path: string,
  cwd: string,
  start: string,
  hasData: boolean,
): { readonly project?: BundleResult | undefined; readonly missingBuild?: string } {
  const { entry, wrangler, problems } = readProject(path, cwd);
  const isProject = existsSync(join(path, "package.json")) && wrangler === undefined && problems.length === 0;
  if (start === START_AUTO && !isProject) return {};
  if (!isFolder(path)) return { project: refusal(path, "a start command needs the project's folder, not a file") };
  try {
    const root = realpathSync(path);
    const found = findStart(root, start, entry && join(root, relative(path, entry)));
    if (found.kind === "none") return found;
    return {
      project:
        found.kind === "site" ? prepareSite(root, found.framework) : prepareServer(root, cwd, found, start, hasData),
    };
  } catch (error) {
    return { project: refusal(path, reasonOf(error)) };
  }
}

function prepareSite(root: string, { file, isSinglePage }: Framework): BundleResult {
  const folder = join(root, dirname(file));
  const { project, ...site } = siteBundle(folder, { folder, ...(isSinglePage && { fallback: "index.html" }) });
  const sources = listSources(root);
  const warnings = [
    ...warnOfOldBuild(root, sources, [join(root, file)]),
    ...FUNCTION_FOLDERS.filter((name) => isFolder(join(root, name))).map(
      (name) => `the code in ${name} does not run: deploy each of its files as a function of its own`,
    ),
  ];
  const asIs = { variables: { [FILE_VARIABLES.start]: START_AUTO }, caches: [] };
  const checked =
    project &&
    functionProject(folder, project, (request) => {
      const files = project.collect(request);
      try {
        return { code: site.files, files: withoutSecrets(files, request) };
      } catch (error) {
        return { code: site.files, files: { ...files, problems: [reasonOf(error)] } };
      }
    });
  return {
    ...site,
    ...(checked && { project: { ...checked, asIs } }),
    summary: `the function is the static site in ${dirname(file)}`,
    warnings: warnings.map((message) => ({ message })),
    sources,
  };
}

/** Returns undefined if only a bundle of the sources can run. */
function prepareServer(
  root: string,
  cwd: string,
  server: Server,
  start: string,
  hasData: boolean,
): BundleResult | undefined {
  const { entry, owner, framework, command } = server;
  const first = owner === undefined ? entry : command.words.slice(1).find((word) => SOURCE_FILE_PATTERN.test(word));
  const own = first === undefined || framework?.only !== undefined ? NO_CODE : readOwnCode(root, join(root, first));
  const folderOf = (path: string): string => topFolderOf(relative(root, path));
  const isWritten = (path: string): boolean =>
    framework === undefined || folderOf(path) !== topFolderOf(framework.file);
  const mayBundle = start === START_AUTO && owner === undefined && entry !== framework?.file;
  if (mayBundle && own.uncompiled.some(isWritten)) return undefined;
  const hidden = hasData ? own.files.find((path) => folderOf(path) === DATA_LINK) : undefined;
  if (hidden !== undefined) return mayBundle ? undefined : refusal(hidden, `${DATA_IMPORT} ${relative(root, hidden)}`);
  const written = own.modules.filter(isWritten);
  const texts = written.map((path) => readSource(path, cwd));
  const unsupported = findUnsupported(
    texts,
    texts.map(({ text }) => withoutCommentLines(text).replaceAll("'", '"')).join("\n"),
  );
  // The bundler knows whether that code is used.
  if (mayBundle && unsupported.problems.length > 0) return undefined;
  const writes = { places: texts.flatMap(findProjectWrites), areOutsideData: writesOutsideData(texts) };
  const code = bundleOf(loaderCode(server, owner !== undefined || !own.hasDefaultExport));
  const assets = server.assets === undefined ? undefined : { folder: join(root, server.assets) };
  const project = functionProject(root, { assets, writes, isEarlierForm: false }, (request) => {
    const files = collect({ root, server, own, written }, request);
    const link = { kind: "link", path: DATA_LINK, to: DATA_FOLDER } as const;
    return {
      code,
      files: request.hasData && !writes.areOutsideData ? { ...files, entries: [...files.entries, link] } : files,
    };
  });
  const built = [
    ...own.modules.filter((path) => BUILD_FOLDERS.includes(folderOf(path))),
    ...(framework ? [join(root, framework.file)] : []),
  ];
  const sources = built.length > 0 && readManifest(root).scripts?.["build"] !== undefined ? listSources(root) : [];
  const warnings = [
    ...warnOfOldBuild(root, sources, built),
    ...command.ignored.map((part) => `'${part}' of the start command has no effect: only ${entry} runs`),
  ];
  const variables = {
    [FILE_VARIABLES.start]: start,
    ...(framework?.hashedAssets && { [FILE_VARIABLES.hashedAssets]: JSON.stringify(framework.hashedAssets) }),
  };
  return {
    files: code,
    project: { ...project, memoryBytes: framework?.memoryBytes, asIs: { variables, caches: framework?.caches ?? [] } },
    summary: `the function's entry is ${[relative(cwd, join(root, entry)), ...command.words.slice(1)].join(" ")}`,
    problems: unsupported.problems,
    warnings: [...unsupported.warnings, ...warnings.map((message) => ({ message }))],
    sources: [join(root, entry), ...sources],
  };
}

/** `written` are the modules that no framework has generated. */
type ServerProject = {
  readonly root: string;
  readonly server: Server;
  readonly own: OwnCode;
  readonly written: readonly string[];
};

function collect({ root, server, own, written }: ServerProject, request: FileRequest): CollectedFiles {
  const named = collectFiles({ root, sources: written }, request, PROJECT_LIMITS);
  if (named.problems.length > 0) return named;
  try {
    if (!request.findsFiles) throw new Error("the project runs from its files. Remove --files none, or files: false");
    const imported = server.framework === undefined ? own.packages : [];
    const mentioned = [...own.packages, ...packagesNamedBy(written)];
    const all = collectServerFiles({ root, server, imported, mentioned, hasData: request.hasData }, named);
    const files = withoutSecrets(all, request);
    // Among the assets, only the files that were checked for server code may be sent.
    const checked = new Set(named.entries.map(({ path }) => path));
    const { assets } = named;
    const exposed =
      assets === undefined
        ? undefined
        : files.entries.find(({ path }) => folderContains(assets, path) && !checked.has(path));
    if (exposed !== undefined)
      throw new Error(`every visitor could read ${exposed.path}. Name another folder with --assets`);
    const starts = [server.entry, server.framework?.file ?? []].flat().map((path) => join(root, path));
    // A package that runs without the project's code, such as `serve`, may publish the whole folder.
    const served = server.framework === undefined && own.modules.length === 0 && { served: [root] };
    return { ...files, ...served, needed: [...(named.needed ?? []), ...starts, ...own.modules, ...own.files] };
  } catch (error) {
    return { ...named, problems: [reasonOf(error)] };
  }
}

/** The loader does all that is special about a project, so the runtime needs to know nothing of it. */
function loaderCode(server: Server, isMain: boolean): string {
  const origin = server.framework?.originVariable;
  const port = `process.env.${RUNTIME_VARIABLES.localPort}`;
  return `if (!process.cwd().endsWith("/${WORKING_DIRECTORY}")) process.chdir(process.env.${FILE_VARIABLES.files});
for (const [name, value] of ${JSON.stringify(Object.entries(server.command.variables))}) process.env[name] ??= value;
${origin === undefined ? "" : `if (${port}) process.env.${origin} ??= "http://127.0.0.1:" + ${port};`}
const path = require("node:fs").realpathSync(${JSON.stringify(targetOf(server, server.entry))});
process.argv.splice(2, Infinity, ...${JSON.stringify(server.command.words.slice(1))});
${isMain ? "Bun.main = process.argv[1] = path;" : ""}
export const ${LOADED_EXPORTS} = await import(path);
`;
}
