// Tells whether a project's build is older than its sources, and runs its build script for --build. Nothing else in a
// deployment runs the project's code on this machine.

import { existsSync, readdirSync, statSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { DavitError } from "../../../core/model/errors.ts";
import { DATA_LINK } from "../../../core/model/function-files.ts";
import { type CliContext, printInfo } from "../../context.ts";
import { isPrivateName } from "../files-rules.ts";
import { readManifest } from "../packages.ts";
import { projectFolderOf } from "../project.ts";
import { BUILD_FOLDERS } from "./frameworks.ts";

const MANAGER_BY_LOCK_FILE = {
  "package-lock.json": "npm",
  "pnpm-lock.yaml": "pnpm",
  "yarn.lock": "yarn",
  "bun.lock": "bun",
};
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

/** The script's output goes to standard error, so that --json stays valid. Throws `invalid_input`. */
export async function runBuildScript(context: CliContext, path: string): Promise<void> {
  const folder = projectFolderOf(path);
  const failure = (reason: string, hint: string): DavitError =>
    new DavitError("invalid_input", `cannot build ${relative(context.cwd, folder) || "."}: ${reason}`, { hint });
  if (readManifest(folder).scripts?.["build"] === undefined)
    throw failure("it has no package.json with a build script", "leave out --build");
  const manager = managerOf(folder);
  const program = Bun.which(manager, { PATH: context.env["PATH"] ?? "" });
  if (program === null)
    throw failure(`${manager} is not installed`, "build the project yourself, and leave out --build");
  printInfo(context, `running ${manager} run build`);
  const child = Bun.spawn([program, "run", "build"], { cwd: folder, env: context.env, stdio: ["ignore", 2, 2] });
  const status = await child.exited;
  if (status !== 0)
    throw failure(`its build script ended with status ${status}`, "see its output above. Nothing was changed");
}

/** The lock file of a workspace is in a folder above. */
function managerOf(folder: string): string {
  const manager = Object.entries(MANAGER_BY_LOCK_FILE).find(([name]) => existsSync(join(folder, name)))?.[1];
  return manager ?? (folder === dirname(folder) ? "npm" : managerOf(dirname(folder)));
}
