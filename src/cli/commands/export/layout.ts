// Decides where an export puts each file. The paths come from the cluster, and none may lead out of the export's
// directory. They must not be rewritten either, because a volume is found by the path of its folder. Pure.

import { posix } from "node:path";

/** Has all that is no part of the project. Projects often have folders named `data` or `images`. */
export const EXPORT_FOLDER = "davit-export";

/** Returns the folder for compose.yaml, which lies as deep as the paths that start with `..` require. */
export function projectFolderFor(paths: readonly string[]): string {
  const depths = paths.map(
    (path) =>
      posix
        .normalize(path)
        .split("/")
        .filter((name) => name === "..").length,
  );
  return posix.join(".", ...Array<string>(Math.max(0, ...depths)).fill("project"));
}

/** Whether the path does not depend on where the project is. */
export function isOutside(path: string): boolean {
  return /^(\/|~(\/|$))/.test(path);
}

/** Returns a path in the export's directory. `projectFolder` must have been chosen for this path too. */
export function placeOf(projectFolder: string, path: string): string {
  const place = isOutside(path)
    ? posix.join(EXPORT_FOLDER, "outside", posix.resolve("/", path.replace(/^~/, "/home")))
    : posix.join(projectFolder, path);
  return place.replace(/\/$/, "");
}

export function contains(folder: string, place: string): boolean {
  return folder === "." || `${place}/`.startsWith(`${folder}/`);
}
