// Tells whether a project's build is older than its sources.

import { readdirSync, statSync } from "node:fs";
import { join, relative } from "node:path";
import { DATA_LINK } from "#core/model/functions/function-files.ts";
import { isPrivateName } from "./files-rules.ts";
import { BUILD_FOLDERS } from "./frameworks.ts";

/** Files that tools and running programs write, and that no build reads. */
const NO_SOURCE = /\.(?:d\.ts|tsbuildinfo|log|lock|db|sqlite3?)(?:-\w+)?$|-lock\.|^readme/i;

/** Returns the absolute paths of the files that a build may read. */
export function listSources(root: string, folder = root): readonly string[] {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const isOutput = folder === root && [...BUILD_FOLDERS, DATA_LINK, "coverage"].includes(entry.name);
    if (isOutput || isPrivateName(entry.name) || NO_SOURCE.test(entry.name)) return [];
    const path = join(folder, entry.name);
    if (entry.isDirectory()) return listSources(root, path);
    return entry.isFile() ? [path] : [];
  });
}

/** This is no reason to refuse, because a checkout or a copy changes the times of files too. */
export function warnOfOldBuild(root: string, sources: readonly string[], built: readonly string[]): readonly string[] {
  const builtAtMs = Math.max(...built.map((path) => statSync(path).mtimeMs));
  const newer = sources.find((path) => statSync(path).mtimeMs > builtAtMs);
  if (newer === undefined) return [];
  return [`the build is older than ${relative(root, newer)}, and may lack its changes. Build again, or add --build`];
}
