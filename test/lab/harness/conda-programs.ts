// Provides programs that Debian 12 lacks or has too old: restic 0.18, an rclone that can be an S3 server, Traefik,
// actionlint, Valkey, PostgreSQL 18, and the newest docker, Buildx and Compose. They are from conda-forge, in the cache
// that all labs share. All but the two databases are static binaries.

import { existsSync } from "node:fs";
import { join } from "node:path";
import { runCommand } from "./run-command.ts";

export const CACHE = process.env["CACHE"] ?? "/var/lib/davit-lab/cache";
const PACKAGES = {
  restic: "restic=0.18",
  rclone: "rclone>=1.65",
  docker: "docker-cli>=29",
  "docker-compose": "docker-compose>=2.30",
  "docker-buildx": "docker-buildx>=0.20",
  traefik: "traefik=3.7",
  actionlint: "actionlint>=1.7.12",
  "valkey-server": "valkey-server=9",
  postgres: "postgresql=18",
} as const;

/** Returns the path of the program. LAB_RESTIC, LAB_DOCKER_COMPOSE and the like can point to existing binaries. */
export async function condaProgram(name: keyof typeof PACKAGES): Promise<string> {
  const variable = `LAB_${name.toUpperCase().replace("-", "_")}`;
  const given = process.env[variable];
  if (given !== undefined) return given;
  const prefix = join(CACHE, `conda-${name}`);
  const path = join(prefix, "bin", name);
  if (existsSync(path)) return path;
  const argv = ["micromamba", "create", "--yes", "--quiet", "-p", prefix, "-c", "conda-forge", PACKAGES[name]] as const;
  const failure = await runCommand(argv, { timeoutMs: 600_000 }).then(({ stderr }) => stderr, String);
  if (existsSync(path)) return path;
  throw new Error(
    `this test needs ${PACKAGES[name]}: install micromamba, which fetches it from conda-forge, or name its binary with ${variable}. micromamba failed: ${failure}`,
  );
}
