// Reads the project's handwritten files, each with its path relative to the project root and its text.

import { readdirSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";

export const ROOT = join(import.meta.dirname, "..", "..");
const IGNORED_FOLDERS = new Set(["node_modules", ".git", "dist", "coverage"]);
/** These follow the conventions of their frameworks. */
const WEB_PROJECTS = "test/lab/web/projects/";
const TEXT =
  /\.(tsx?|css|html|mjs|sh|py|sql|md|json|ya?ml|cgi)$|(^|\/)(lab[a-z-]*|serve|run|LICENSE|\.npmrc|\.gitignore)$/;

export type Source = { readonly path: string; readonly text: string };

/** Returns all text files of the project, or those whose path matches the predicate. */
export function sources(fits: (path: string) => boolean = () => true): readonly Source[] {
  return walk(ROOT)
    .map((path) => relative(ROOT, path))
    .filter((path) => TEXT.test(path) && !path.startsWith(WEB_PROJECTS) && fits(path))
    .map((path) => ({ path, text: readFileSync(join(ROOT, path), "utf8") }));
}

function walk(folder: string): readonly string[] {
  return readdirSync(folder, { withFileTypes: true })
    .filter(({ name }) => !IGNORED_FOLDERS.has(name))
    .flatMap((entry) => (entry.isDirectory() ? walk(join(folder, entry.name)) : [join(folder, entry.name)]))
    .sort();
}

/** Whether a path is handwritten TypeScript. Declaration files do not count. */
export function isCode(path: string): boolean {
  return /^(src|workers|test|scripts|bench)\/.*\.tsx?$/.test(path) && !path.endsWith(".d.ts");
}
