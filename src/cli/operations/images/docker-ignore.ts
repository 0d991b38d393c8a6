// Reads the .dockerignore of a build, to tell without Docker which files of its context a Dockerfile can copy.

import { join, resolve } from "node:path";
import type { BuildSpec } from "#compose/spec/build.ts";
import { readTextOrEmpty } from "#disk/read-file.ts";

type IgnoreRule = { readonly pattern: string; readonly glob: Bun.Glob; readonly isException: boolean };

export function ignoreFileOf({ context, dockerfile = "Dockerfile" }: BuildSpec): string {
  const own = resolve(context, `${dockerfile}.dockerignore`);
  return readTextOrEmpty(own) === "" ? join(context, ".dockerignore") : own;
}

export function readIgnoreRules(spec: BuildSpec): readonly IgnoreRule[] {
  return readTextOrEmpty(ignoreFileOf(spec))
    .split("\n")
    .map((line) => line.trim())
    .filter((line) => line !== "" && !line.startsWith("#"))
    .map((line) => {
      const pattern = resolve("/", line.replace(/^!\s*/, "")).slice(1);
      return { pattern, glob: new Bun.Glob(`${pattern}/**`), isException: line.startsWith("!") };
    });
}

/** A rule covers all that is below its path. A folder is searched if an exception may apply within it. */
export function isExcluded(rules: readonly IgnoreRule[], path: string, isFolder: boolean): boolean {
  const applies = ({ pattern, glob, isException }: IgnoreRule): boolean =>
    glob.match(`${path}/`) || (isFolder && isException && (pattern.startsWith(`${path}/`) || /\*.*\//.test(pattern)));
  return path !== "" && rules.findLast(applies)?.isException === false;
}
