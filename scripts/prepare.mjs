// Builds the binaries of an npm package that is made of this folder: for `npm pack`, for an install from a git address, and, as `prepare.mjs now`,
// at the first start where npm left that out. `npm ci` in a clone runs it too, and builds nothing. Plain Node, as there may be nothing else.

import { spawnSync } from "node:child_process";
import { cpSync, existsSync, lstatSync, realpathSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import process from "node:process";
import { installPackages } from "./install-packages.mjs";
import { placeBun } from "./place-bun.mjs";

const ROOT = dirname(import.meta.dirname);
/** Nodes are Linux hosts of both kinds, and `davit node add` uploads the agent. */
const AGENTS = ["linux-x64", "linux-arm64"];

const { env } = process;
/** In a temporary clone that npm has made of a git address. */
const isTemporary = "_PACOTE_NO_PREPARE_" in env;

/**
 * For `npm install --global` from a git address, npm first installs the temporary clone itself, as a link that leads nowhere once the clone
 * is deleted. With a folder in its place, npm installs the package there.
 */
function replaceLink() {
  const place = join(env.npm_config_global_prefix ?? "", "lib", "node_modules", "davit");
  if (!existsSync(place) || !lstatSync(place).isSymbolicLink() || realpathSync(place) !== realpathSync(ROOT)) return;
  rmSync(place);
  cpSync(join(ROOT, "bin"), join(place, "bin"), { recursive: true });
}

/** Returns true if there were no packages. */
function installIfMissing() {
  if (existsSync(join(ROOT, "node_modules"))) return false;
  installPackages(ROOT);
  return true;
}

/** Says what went wrong, or nothing. */
function build() {
  const bun = placeBun(ROOT);
  if (bun === undefined) return "the packages that it is built with could not be installed";
  const own = `${process.platform}-${process.arch}`;
  const targets = [...new Set([own, ...AGENTS])].flatMap((name) => ["--target", name]);
  spawnSync(bun, [join(ROOT, "scripts", "build.ts"), ...targets], { cwd: ROOT, stdio: ["ignore", 2, 2] });
  // without the other architecture's agent everything works but joining such hosts, which says what is missing
  return existsSync(join(ROOT, "dist", `davit-${own}`)) ? undefined : `there is no davit for ${own}`;
}

/** At the first start: what it is built with takes more room than davit itself. */
function buildOnce() {
  const isNew = installIfMissing();
  try {
    return build();
  } finally {
    if (isNew) rmSync(join(ROOT, "node_modules"), { recursive: true, force: true });
  }
}

function prepare() {
  if (process.argv[2] === "now") return buildOnce();
  // npm names the folder that it packs, and nothing when it only installs the packages of a clone
  if (env.npm_package_resolved === undefined) return undefined;
  if (isTemporary) replaceLink();
  installIfMissing();
  return build();
}

const problem = prepare();
if (problem !== undefined) {
  process.stderr.write(`prepare: ${problem}\n`);
  process.exitCode = 1;
}
