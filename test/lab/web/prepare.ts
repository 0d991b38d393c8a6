// Installs and builds the web projects with their own tools, once for each state of their sources. As a program it does
// only that, so that the tests can run without the internet afterwards.

import { cpSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { CACHE } from "../harness/conda-programs.ts";
import { runOrThrow } from "../harness/run-command.ts";

const SOURCES = join(import.meta.dirname, "projects");
export const BUILDS = join(CACHE, "web");
const TOOLS = join(BUILDS, "pnpm-12");
const TIMEOUT_MS = 900_000;
/** These projects have a second build, NAME-edited, in which this page says "edited" instead of "home". */
const EDITED_PAGES = { next: "app/page.js", sveltekit: "src/routes/+page.svelte" };
const ENV = {
  PATH: `${join(TOOLS, "bin")}:${process.env["PATH"]}`,
  NODE_ENV: undefined,
  // `npm run` sets this from the user's settings, and `npm ci` refuses it.
  npm_config_allow_scripts: undefined,
  NEXT_TELEMETRY_DISABLED: "1",
  NUXT_TELEMETRY_DISABLED: "1",
  ASTRO_TELEMETRY_DISABLED: "1",
};

export async function buildProjects(): Promise<void> {
  if (!existsSync(join(TOOLS, "bin", "pnpm")))
    await runOrThrow(["npm", "install", "--global", "--prefix", TOOLS, "--allow-scripts=pnpm", "pnpm@12.31.0"], {
      env: ENV,
      timeoutMs: TIMEOUT_MS,
    });
  for (const name of readdirSync(SOURCES)) await build(name, join(BUILDS, name));
  for (const [name, page] of Object.entries(EDITED_PAGES)) await build(name, join(BUILDS, `${name}-edited`), page);
}

function digestOf(name: string): string {
  const cwd = join(SOURCES, name);
  const files = [...new Bun.Glob("**").scanSync({ cwd })].sort();
  return Bun.hash(JSON.stringify(files.map((file) => [file, readFileSync(join(cwd, file), "utf8")]))).toString(16);
}

async function build(name: string, cwd: string, editedPage?: string): Promise<void> {
  const stamp = join(cwd, `.built-${digestOf(name)}`);
  if (existsSync(stamp)) return;
  rmSync(cwd, { recursive: true, force: true });
  // An edit starts from the first build, as on a developer's machine.
  cpSync(join(editedPage === undefined ? SOURCES : BUILDS, name), cwd, { recursive: true, verbatimSymlinks: true });
  rmSync(stamp, { force: true });
  const options = { cwd, env: ENV, timeoutMs: TIMEOUT_MS };
  if (editedPage !== undefined)
    writeFileSync(join(cwd, editedPage), readFileSync(join(cwd, editedPage), "utf8").replace("home", "edited"));
  else if (existsSync(join(cwd, "pnpm-lock.yaml")))
    await runOrThrow(["pnpm", "install", "--frozen-lockfile", "--ignore-scripts"], options);
  else await runOrThrow(["npm", "ci", "--ignore-scripts", "--no-audit"], options);
  await runOrThrow(["npm", "run", "build", "--if-present"], options);
  writeFileSync(stamp, "");
}

if (import.meta.main) await buildProjects();
