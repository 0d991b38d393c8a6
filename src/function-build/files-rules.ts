// Holds the rules for the project files that are uploaded with a function: which strings of a source may be paths,
// which names are never sent, and how a module learns its own folder after bundling. These rules decide what deployed
// bundles contain, so changing them replaces tasks at the next deployment. Pure.

import { relative } from "node:path";
import { BUNDLE_FOLDER, BUNDLE_MAIN } from "#core/model/functions/function.ts";

/** Hidden files, packages, and files that describe a deployment and may contain its passwords. */
const PRIVATE_NAME =
  /^\.(?!well-known$)|^node_modules$|\.env$|^(docker-)?compose(\..+)?\.ya?ml$|^wrangler\.(toml|jsonc?)$/i;
/** Each kind of quote is searched separately, so that an apostrophe in a comment does not hide the strings after it. */
const STRING_PATTERNS = [/"([^"\n]*)"/g, /'([^'\n]*)'/g, /`([^`\n]*)`/g];
const IMPORTS = /\b(?:from|import|require)\s*\(?\s*(["'])[^"'\n]*\1/g;
const FILE_API =
  /["'](?:node:)?(?:fs|path)(?:\/promises)?["']|Bun\.file|Deno\.(?:read|open)|static|sendFile|__dirname|import\.meta|views/i;
const OWN_PATH = /__dirname|__filename|import\.meta\.(?:url|dir|path|filename)/;
/** Matches calls such as `express.static(__dirname)` and `serveStatic({ root: "./" })`. */
const SERVES_OWN_FOLDER =
  /(?:(?:static\w*|serveDir)\(\s*(?:\{\s*root:\s*)?)(?:__dirname|import\.meta\.dir(?:name)?|["']\.\/?["'])\s*[,)}]/i;
/** Matches what precedes the path in `__dirname + "/a"` and `${__dirname}/a`. */
const FOLDER_PREFIX = /(?:__dirname|import\.meta\.dir(?:name)?|process\.cwd\(\))\s*(?:\+\s*(["'`])|\})(?=\/)/g;

export function isPrivateName(name: string): boolean {
  return PRIVATE_NAME.test(name);
}

export function folderContains(folder: string, path: string): boolean {
  return !/^\.\.(\/|$)/.test(relative(folder, path));
}

export function usesOwnPath(source: string): boolean {
  return OWN_PATH.test(source);
}

/**
 * Returns the strings of a source that may be relative paths. Of `pages/${name}.html` it returns the folder. "." means
 * that the source serves its whole folder.
 */
export function findPathReferences(source: string): readonly string[] {
  const text = source.replaceAll(IMPORTS, "").replaceAll(FOLDER_PREFIX, (_, quote = "`") => `\n${quote}.`);
  const usesFiles = FILE_API.test(source);
  const strings = STRING_PATTERNS.flatMap((pattern) => [...text.matchAll(pattern)].map(([, each = ""]) => each));
  const paths = strings
    .map((each) => each.replace(/[^/]*\$\{.*$/, ""))
    .filter((path) => /[^./]/.test(path) && !path.startsWith("/") && (usesFiles || /[./]/.test(path)));
  // Express finds its templates in `views` without being told.
  const views = source.includes("view engine") ? ["views"] : [];
  return [...new Set([...paths, ...views, ...(SERVES_OWN_FOLDER.test(source) ? ["."] : [])])];
}

/** Matches a call that serves a folder, such as `express.static(…)`, with the rest of its line. */
const SERVING_CALL = /(?:static(?:Plugin|Assets|Files)?|serveDir|sirv)\(.*|register\(.*static.*/gi;

/** Returns the strings of each call that serves a folder. One of them may be the folder's path. */
export function findServingCalls(source: string): readonly (readonly string[])[] {
  return [...source.matchAll(SERVING_CALL)].map(([call]) => findPathReferences(call));
}

const PATH_EXPRESSIONS = [
  "__dirname",
  "__filename",
  "import.meta.url",
  "import.meta.dir",
  "import.meta.dirname",
  "import.meta.path",
  "import.meta.filename",
] as const;
const PLACEHOLDER = /\$davit_path(\d)/g;

/** The bundler's `define` that marks where a module asks for its own path. `withModulePaths` replaces the marks. */
export const PATH_PLACEHOLDERS: Readonly<Record<string, string>> = Object.fromEntries(
  PATH_EXPRESSIONS.map((expression, index) => [expression, `$davit_path${index}`]),
);

/**
 * Gives each of the project's modules the folder that it has in the project. The bundler writes a comment with the
 * file's name before each module. `folders` maps that name to the module's folder, relative to the project, or to
 * undefined for a package.
 */
export function withModulePaths(code: string, folders: ReadonlyMap<string, string | undefined>): string {
  let folder: string | undefined;
  const lines = code.split("\n").map((line) => {
    if (line.startsWith("// ") && folders.has(line.slice(3))) folder = folders.get(line.slice(3));
    return line.replaceAll(PLACEHOLDER, (_, index: string) => pathCode(PATH_EXPRESSIONS[Number(index)] ?? "", folder));
  });
  return lines.join("\n");
}

/**
 * Returns the code that replaces a path expression. The bundle runs from the project's root folder, so a module's
 * folder is appended to the bundle's own folder.
 */
function pathCode(expression: string, folder: string | undefined): string {
  if (folder === undefined && expression === "__dirname") return JSON.stringify(BUNDLE_FOLDER);
  if (folder === undefined && expression === "__filename") return JSON.stringify(`${BUNDLE_FOLDER}/${BUNDLE_MAIN}`);
  if (folder === undefined) return expression;
  const suffix = `${folder === "" ? "" : `/${folder}`}${expression.includes("dir") ? "" : `/${BUNDLE_MAIN}`}`;
  const path = `import.meta.dir.concat(${JSON.stringify(suffix)})`;
  return expression === "import.meta.url" ? `Bun.pathToFileURL(${path}).href` : path;
}
