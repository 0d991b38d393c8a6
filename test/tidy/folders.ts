// Checks that the folders stay a map: each is small, and the tests' folders mirror the source's.

import { dirname } from "node:path";

/** The aim is 25. The margin lets a folder take a few more files before it must be divided. */
const MAX_FILES = 28;

export function crowdedFolders(paths: readonly string[]): readonly string[] {
  return [...Map.groupBy(paths, dirname)]
    .filter(([, files]) => files.length > MAX_FILES)
    .map(([folder, files]) => `${folder} has ${files.length} files: divide it by subject`);
}

/** Returns the folders among a module's tests that the module does not have. */
export function unmirroredTestFolders(paths: readonly string[]): readonly string[] {
  const sourcePaths = paths.flatMap((path) => /^(?:src|workers)\/(.*)/.exec(path)?.[1] ?? []);
  const isInSource = (folder: string): boolean => sourcePaths.some((path) => path.startsWith(`${folder}/`));
  return [...new Set(paths.filter((path) => path.endsWith(".test.ts")).map(dirname))].filter((folder) => {
    const [, module = "", ...rest] = folder.split("/");
    return isInSource(module) && !isInSource([module, ...rest].join("/"));
  });
}
