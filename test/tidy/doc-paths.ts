// Finds repository paths that a document names but that do not exist, so that moving a file cannot leave the
// documentation behind.

import { existsSync } from "node:fs";
import { join } from "node:path";
import { ROOT, type Source } from "./sources.ts";

/** Matches a path that starts with a top-level folder of the repository, in prose, in code or in a relative link. */
const PATH = /(?<![\w./-])(?:\.\.\/)*((?:src|workers|test|scripts|bench|docs|migrations|examples)\/[\w./<*{-]*)/g;
/** Matches the rest of a path from its first placeholder: `<noun>.ts`, `*.ts`, `{a,b}` or `VERSION`. */
const PLACEHOLDER = /\/(?:[^/]*[<*{]|[A-Z]+(?=\/|$)).*$/;

/** Whether a file describes the current code. The changelog also describes earlier releases. */
export function isDocument(path: string): boolean {
  return (
    ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "SECURITY.md", "test/faults.md"].includes(path) ||
    /^docs\/.*\.md$/.test(path)
  );
}

/** Returns "document: path" for each missing path. Of a path with a placeholder, only the folder must exist. */
export function missingPaths({ path, text }: Source): readonly string[] {
  return [...text.matchAll(PATH)]
    .map(([, named = ""]) => named.replace(/\.+$/, "").replace(PLACEHOLDER, ""))
    .filter((named) => !existsSync(join(ROOT, named)))
    .map((named) => `${path}: ${named}`);
}
