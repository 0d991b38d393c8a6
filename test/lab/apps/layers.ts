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
const CONDA_PACKER = join(import.meta.dirname, "pack-conda");
/** Nor have these. Each names a program from conda-forge, and the files to take along from its installation. */
const CONDA_LAYERS: Readonly<Record<string, readonly [Parameters<typeof condaProgram>[0], string]>> = {
  valkey: ["valkey-server", "bin/valkey-{server,cli} bin/redis-{server,cli}"],
  "postgres-18": [
    "postgres",
    "bin/{postgres,initdb,psql,pg_ctl,pg_isready,pg_dump} lib/{plpgsql,dict_snowball}.so share/{*.*,extension,timezonesets,tsearch_data,zoneinfo/UTC}",
  ],
};

function recipeOf(name: string): string {
  return join(import.meta.dirname, "layers", `${name}.sh`);
}

/** The path changes with the recipe. */
export function layerPath(name: string): string {
  if (name === TRAEFIK) return join(FOLDER, `${name}.tar`);
  const source =
    name in CONDA_LAYERS
      ? readFileSync(CONDA_PACKER, "utf8") + String(CONDA_LAYERS[name])
      : readFileSync(BUILDER, "utf8") + readFileSync(recipeOf(name), "utf8");
  return join(FOLDER, `${name}-${Bun.hash(source).toString(16)}.tar`);
}

async function buildCommand(name: string, work: string, tar: string): Promise<readonly [string, ...string[]]> {
  if (name === TRAEFIK) return ["tar", "-chf", tar, `--transform=s|.*|bin/${name}|`, await condaProgram(name)];
  const conda = CONDA_LAYERS[name];
  if (conda !== undefined) return [CONDA_PACKER, await condaProgram(conda[0]), conda[1], tar];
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
