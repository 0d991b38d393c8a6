// Installs the npm packages that davit is built with, from inside another npm command. Plain Node.

import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";

/**
 * npm passes its flags and the user's settings to scripts as variables. Those for registry, proxy and cache must stay.
 * These are about the outer command's package, and a project's install refuses `allow_scripts` as a variable.
 */
const OUTER_SETTING = /^_PACOTE_|^npm_(package|lifecycle)_|^npm_config_(global|location|omit|include|allow_scripts)$/i;

/**
 * Runs no install scripts; `placeBun` does the work of the only one that is needed. npm prints its own errors.
 * @param {string} folder
 * @param {NodeJS.ProcessEnv} outerEnv
 * @returns {boolean} whether npm succeeded
 */
export function installPackages(folder, outerEnv = process.env) {
  const env = Object.fromEntries(Object.entries(outerEnv).filter(([name]) => !OUTER_SETTING.test(name)));
  const verb = existsSync(join(folder, "package-lock.json")) ? ["ci"] : ["install", "--no-package-lock"];
  const argv = [...verb, "--prefix", folder, "--ignore-scripts", "--include=dev", "--no-audit", "--no-fund"];
  return spawnSync("npm", [...argv, "--loglevel=error"], { cwd: folder, env, stdio: ["ignore", 2, 2] }).status === 0;
}
