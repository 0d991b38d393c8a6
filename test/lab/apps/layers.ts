// Builds the layers of the applications' images from Debian's packages, by the recipes in layers/. They are kept in the
// cache that all labs share, so only the first run downloads anything. They are not compressed, which saves the hosts time.

import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { CACHE, condaProgram } from "../harness/conda-programs.ts";
import { runOrThrow } from "../harness/run-command.ts";

const FOLDER = join(CACHE, "apps");
const DEBIAN = join(process.env["BASE"] ?? "/var/lib/davit-lab/base", "bookworm", "bare");
const BUILDER = join(import.meta.dirname, "build-layer");
/** Debian has no package of it, so this layer has no recipe. */
const TRAEFIK = "traefik";

function recipeOf(name: string): string {
  return join(import.meta.dirname, "layers", `${name}.sh`);
}

/** The path changes with the recipe. */
export function layerPath(name: string): string {
  if (name === TRAEFIK) return join(FOLDER, `${name}.tar`);
  const source = readFileSync(BUILDER, "utf8") + readFileSync(recipeOf(name), "utf8");
  return join(FOLDER, `${name}-${Bun.hash(source).toString(16)}.tar`);
}

async function buildCommand(name: string, work: string, tar: string): Promise<readonly [string, ...string[]]> {
  if (name === TRAEFIK) return ["tar", "-chf", tar, `--transform=s|.*|bin/${name}|`, await condaProgram(name)];
  return ["unshare", "--mount", BUILDER, DEBIAN, work, recipeOf(name), tar];
}

/** Builds those of the layers that the cache lacks. */
export async function buildLayers(names: readonly string[]): Promise<void> {
  mkdirSync(FOLDER, { recursive: true });
  const work = mkdtempSync(join(FOLDER, "work-"));
  const tar = join(work, "layer.tar");
  try {
    for (const name of names) {
      if (existsSync(layerPath(name))) continue;
      await runOrThrow(await buildCommand(name, work, tar), { timeoutMs: 900_000 });
      renameSync(tar, layerPath(name));
    }
  } finally {
    rmSync(work, { recursive: true });
  }
}
