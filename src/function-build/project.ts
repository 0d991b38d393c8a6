// Finds the entry file of a serverless function that is given as a folder, and reads the folder's Wrangler file (the
// configuration of a Cloudflare Worker). For a function that is given as a file, a Wrangler file only causes a warning.

import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { basename, dirname, join, relative, resolve } from "node:path";
import type { BundleMessage } from "#compose/x-davit/function-files.ts";
import { reasonOf } from "#core/base/errors.ts";
import { findWranglerFile, readWranglerFile, WRANGLER_FILES, type WranglerFile } from "./wrangler.ts";

export type Project = {
  /** The path of the entry file. Undefined if the folder has none. */
  readonly entry: string | undefined;
  readonly wrangler?: WranglerFile;
  readonly problems: readonly BundleMessage[];
  readonly warnings: readonly BundleMessage[];
  /** The paths that this result depends on, including those that do not exist yet. */
  readonly sources: readonly string[];
};

export const SOURCE_FILE_PATTERN = /\.([cm]?[jt]s|[jt]sx)$/;
const PACKAGE_FILES = ["package.json", "deno.json", "deno.jsonc"];
const PROJECT_FILES = [...WRANGLER_FILES, ...PACKAGE_FILES];
const USUAL_ENTRIES = ["server", "index", "main", "app", "worker", "mod"].flatMap((name) =>
  ["", "src/"].flatMap((folder) =>
    ["ts", "tsx", "js", "jsx", "mts", "mjs", "cjs"].map((extension) => `${folder}${name}.${extension}`),
  ),
);
const STARTS_SERVER = /\.listen\(|\bserve\(/;
const HANDLES_REQUESTS = /\bnew Response\(|\bResponse\.json\(|\bnew Hono\b|\bexpress\(\)/;
const EXPORTS_HANDLER = /\bexport\s+default\b|\bmodule\.exports\b|\bexport\s.*\b(?:GET|POST|fetch|routes)\b/;
/** Matches the index.html of a project for a tool such as Vite. No browser could run its scripts. */
const UNBUILT_PAGE = /<script\b[^>]*\bsrc=["']?(?:[^"'\s>]+\.(?:tsx?|jsx)|\/src\/main\.js)["'\s>]|%PUBLIC_URL%/;
const CONFIG_FILE = /(?:^\.|\.config\.)/;

export function looksLikeServer(path: string): boolean {
  const text = readFileSync(path, "utf8");
  return STARTS_SERVER.test(text) || HANDLES_REQUESTS.test(text);
}

export function mayExportHandler(path: string | undefined): boolean {
  return path !== undefined && EXPORTS_HANDLER.test(readFileSync(path, "utf8"));
}

/** Whether the folder has an index.html that a browser can show. */
export function hasFinishedPage(folder: string): boolean {
  const page = join(folder, "index.html");
  return existsSync(page) && !UNBUILT_PAGE.test(readFileSync(page, "utf8"));
}

export function isFolder(path: string): boolean {
  return existsSync(path) && statSync(path).isDirectory();
}

export function hasProjectFile(folder: string): boolean {
  return PROJECT_FILES.some((name) => existsSync(join(folder, name)));
}

/** `path` is absolute. Messages name files relative to `cwd`. */
export function readProject(path: string, cwd: string): Project {
  if (!isFolder(path)) return { entry: path, problems: [], warnings: warnOfUnreadWranglerFile(path, cwd), sources: [] };
  const sources = [...PROJECT_FILES, "src"].map((name) => join(path, name));
  const wranglerPath = findWranglerFile(path);
  if (wranglerPath !== undefined) {
    const wrangler = readWranglerFile(wranglerPath, cwd);
    const { main, problems, warnings } = wrangler;
    return { entry: main === undefined ? undefined : resolve(path, main), wrangler, problems, warnings, sources };
  }
  try {
    return { entry: findEntry(path, cwd), problems: [], warnings: [], sources };
  } catch (error) {
    return { entry: undefined, problems: [{ message: reasonOf(error) }], warnings: [], sources };
  }
}

/** Returns the folder of a file's project: the nearest one with a project file, or else the file's own. */
export function projectFolderOf(path: string): string {
  if (isFolder(path)) return path;
  for (let folder = dirname(path); folder !== dirname(folder); folder = dirname(folder))
    if (hasProjectFile(folder)) return folder;
  return dirname(path);
}

function warnOfUnreadWranglerFile(path: string, cwd: string): readonly BundleMessage[] {
  const wranglerPath = findWranglerFile(projectFolderOf(path));
  if (wranglerPath === undefined) return [];
  const { defaults, problems } = readWranglerFile(wranglerPath, cwd);
  const folder = relative(cwd, dirname(wranglerPath)) || ".";
  const message = `${relative(cwd, wranglerPath)} is not read, because the function is given as a file. To use it, give the folder ${folder} instead`;
  const hasSettings = Object.keys(defaults.variables).length + defaults.crons.length + problems.length > 0;
  return hasSettings ? [{ message }, ...problems] : [];
}

/**
 * Tries the file that the `start` script runs, then `module` and `main` of package.json, then the file of the `dev`
 * script, then usual names, then the only source file. Throws if a project file is invalid.
 */
function findEntry(folder: string, cwd: string): string | undefined {
  const [npm, deno, denoWithComments] = PACKAGE_FILES.map((name) => readProjectFile(join(folder, name), cwd));
  const scripts = { ...denoWithComments?.tasks, ...deno?.tasks, ...npm?.scripts };
  const filesOf = (names: readonly unknown[]): readonly string[] =>
    names
      .filter((name) => typeof name === "string")
      .filter((name) => SOURCE_FILE_PATTERN.test(name))
      .map((name) => resolve(folder, name))
      .filter((path) => existsSync(path) && !isFolder(path));
  // The last file of a command is the program. Earlier ones belong to options such as --import.
  const programOf = (script: unknown): readonly string[] => filesOf(String(script).split(/[\s"']+/)).slice(-1);
  const [started] = programOf(scripts["start"]);
  if (started !== undefined) return started;
  // A candidate may also be a library or a script for the browser, so prefer one whose text looks like a server.
  const ownFiles = filesOf(readdirSync(folder));
  const candidates = [
    ...filesOf([npm?.module, npm?.main]),
    ...programOf(scripts["dev"]),
    ...filesOf(USUAL_ENTRIES),
    ...(ownFiles.length === 1 ? ownFiles : []),
  ].filter((path) => !CONFIG_FILE.test(basename(path)));
  const matching = (pattern: RegExp): string | undefined =>
    candidates.find((path) => pattern.test(readFileSync(path, "utf8")));
  if (existsSync(join(folder, "index.html"))) return matching(STARTS_SERVER) ?? matching(HANDLES_REQUESTS);
  return matching(STARTS_SERVER) ?? matching(EXPORTS_HANDLER) ?? candidates[0];
}

type Scripts = Readonly<Record<string, unknown>>;
type ProjectFile = {
  readonly main?: unknown;
  readonly module?: unknown;
  readonly scripts?: Scripts;
  readonly tasks?: Scripts;
};

function readProjectFile(path: string, cwd: string): ProjectFile | undefined {
  try {
    return existsSync(path) ? (Bun.JSONC.parse(readFileSync(path, "utf8")) as ProjectFile) : undefined;
  } catch (cause) {
    throw new Error(`cannot read ${relative(cwd, path)}: ${reasonOf(cause)}`, { cause });
  }
}
