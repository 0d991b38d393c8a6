// Lets `davit deploy --build` build an example's own Dockerfile in a lab, whose hosts cannot download anything. A host's
// Docker gets a stand-in for Debian's image, in which the Dockerfile's packages are installed already.
// `bun test/lab/harness/images/example-builder.ts FOLDER…` only fills the cache, which is the one step that needs the internet.

import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from "node:fs";
import { basename, join } from "node:path";
import { CACHE } from "../conda-programs.ts";
import type { Environment } from "../docker-programs.ts";
import type { Lab } from "../lab.ts";
import { runOrThrow } from "../run-command.ts";

const FOLDER = join(CACHE, "examples");
const BASE = process.env["BASE"] ?? "/var/lib/davit-lab/base";
const BUILDER = join(import.meta.dirname, "../../apps/build-layer");
const RECIPE = join(import.meta.dirname, "example-base.sh");
const TIMEOUT_MS = 900_000;

/** Returns the name of the Dockerfile's base image, and the archive of its stand-in. */
async function cachedBase(folder: string): Promise<{ readonly image: string; readonly tar: string }> {
  const text = readFileSync(join(folder, "Dockerfile"), "utf8").replaceAll("\\\n", "");
  const [, image, suite] = /^FROM (debian:(bookworm|trixie)(?:-slim)?)$/m.exec(text) ?? [];
  const install = /^RUN (.*apt-get .*)$/m.exec(text)?.[1];
  if (image === undefined || suite === undefined || install === undefined)
    throw new Error(`${folder}/Dockerfile needs FROM debian:bookworm or debian:trixie, and a RUN with apt-get`);
  const tar = join(FOLDER, `${suite}-${Bun.hash(readFileSync(RECIPE, "utf8") + install).toString(16)}.tar`);
  if (existsSync(tar)) return { image, tar };
  mkdirSync(FOLDER, { recursive: true });
  const work = mkdtempSync(join(FOLDER, "work-"));
  try {
    const built = join(work, "base.tar");
    const argv = ["unshare", "--mount", BUILDER, join(BASE, suite, "bare"), work, RECIPE, built] as const;
    await runOrThrow(argv, { env: { INSTALL: install }, timeoutMs: TIMEOUT_MS });
    renameSync(built, tar);
  } finally {
    rmSync(work, { recursive: true });
  }
  return { image, tar };
}

/** Returns the variables with which `docker` builds the folder on this host. They are valid until the host goes off. */
export async function exampleBuilder(lab: Lab, host: string, folder: string): Promise<Environment> {
  const { image, tar } = await cachedBase(folder);
  const client = join(lab.directory, "docker-client");
  mkdirSync(client, { recursive: true });
  copyFileSync(lab.pathOf(host, "/usr/bin/docker"), join(client, "docker"));
  const env = {
    PATH: `${client}:${process.env["PATH"]}`,
    DOCKER_CONFIG: client,
    DOCKER_CONTEXT: undefined,
    DOCKER_HOST: `unix://${lab.engineSocket(host)}`,
  };
  const path = "ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
  const docker = (...argv: string[]): Promise<string> =>
    runOrThrow([join(client, "docker"), ...argv], { env, timeoutMs: TIMEOUT_MS });
  if ((await docker("images", "--quiet", basename(tar))) === "")
    await docker("import", "--change", path, tar, basename(tar));
  await docker("tag", basename(tar), image);
  return env;
}

if (import.meta.main) for (const folder of process.argv.slice(2)) await cachedBase(folder);
