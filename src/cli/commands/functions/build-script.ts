// Runs a project's build script for --build. Nothing else in a deployment runs the project's code on this machine.

import { existsSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import { readManifest } from "#function-build/packages.ts";
import { projectFolderOf } from "#function-build/project.ts";
import { type CliContext, printInfo } from "../../base/context.ts";

const MANAGER_BY_LOCK_FILE = {
  "package-lock.json": "npm",
  "pnpm-lock.yaml": "pnpm",
  "yarn.lock": "yarn",
  "bun.lock": "bun",
};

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
