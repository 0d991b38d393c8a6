// Follows the imports of a project's entry with Bun's parser. That shows which packages it needs beyond those that
// package.json lists, and whether it runs without being compiled.

import { readFileSync } from "node:fs";
import { isBuiltin } from "node:module";
import { dirname, extname } from "node:path";
import { folderContains } from "./files-rules.ts";
import { isInPackage } from "./packages-rules.ts";
import { findPackage, type InstalledPackage } from "./packages.ts";
import { SOURCE_FILE_PATTERN } from "./project.ts";
import { resolveIfPossible, runsWithoutBundler } from "./unbundled.ts";

export type OwnCode = {
  /** The absolute paths of the entry and of the project's modules that it imports. */
  readonly modules: readonly string[];
  /** All imported files outside installed packages, also JSON. */
  readonly files: readonly string[];
  readonly packages: readonly InstalledPackage[];
  /** The files that need the bundler: for JSX, decorators or path aliases, or to report an error with its line. */
  readonly uncompiled: readonly string[];
  readonly hasDefaultExport: boolean;
};

export function readOwnCode(root: string, entry: string): OwnCode {
  // Each file maps to its project, or to its package of the workspace.
  const files = new Map([[entry, root]]);
  const modules: string[] = [];
  const packages: InstalledPackage[] = [];
  const uncompiled: string[] = [];
  for (const [path, home] of files) {
    // A start file such as bin/www has no extension.
    const isScript = extname(path) === "";
    if (!isScript && !runsWithoutBundler(home, path)) uncompiled.push(path);
    if (!folderContains(home, path) || !(isScript || SOURCE_FILE_PATTERN.test(path))) continue;
    if (home === root) modules.push(path);
    const imports = scan(path)?.imports;
    if (imports === undefined) uncompiled.push(path);
    for (const specifier of imports ?? []) {
      if (isBuiltin(specifier) || /^(?:bun$|bun:|node:)/.test(specifier)) continue;
      const name = /^(?:@[^/]+\/)?\w[^/]*/.exec(specifier)?.[0];
      const found = name === undefined ? undefined : findPackage(name, dirname(path));
      if (found !== undefined && findPackage(found.name, root)?.folder === found.folder) packages.push(found);
      if (found !== undefined && isInPackage(found.folder)) continue;
      const isLocal = found !== undefined || /^[.#]/.test(specifier);
      const file = isLocal ? resolveIfPossible(specifier, dirname(path)) : undefined;
      if (file === undefined) uncompiled.push(path);
      else files.set(file, found?.folder ?? home);
    }
  }
  return {
    modules,
    files: [...files.keys()],
    packages,
    uncompiled,
    hasDefaultExport: scan(entry)?.hasDefaultExport ?? false,
  };
}

/** Returns undefined for a syntax error. Unlike `scan`, `scanImports` runs no macro. */
function scan(path: string): { readonly imports: readonly string[]; readonly hasDefaultExport: boolean } | undefined {
  const text = readFileSync(path, "utf8").replace(/^#!.*/, "");
  try {
    const imports = new Bun.Transpiler({ loader: path.endsWith("ts") ? "ts" : "js" }).scanImports(text);
    return { imports: imports.map((each) => each.path), hasDefaultExport: /\b(?:export|as) default\b/.test(text) };
  } catch {
    return undefined;
  }
}
