// Builds released versions of davit from this repository's history, and keeps them in the cache that all labs share.

import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { installPackages } from "../../../scripts/install-packages.mjs";
import { placeBun } from "../../../scripts/place-bun.mjs";
import { runOrThrow, runCommand } from "./run-command.ts";

const ROOT = join(import.meta.dirname, "../../..");
const CACHE = process.env["CACHE"] ?? "/var/lib/davit-lab/cache";
const COMMITS = {
  "0.1.0": "ab41e1c",
  "0.2.0": "1ef3ebc",
  "0.3.0": "d7501e44",
  "0.4.0": "6bf10c2a",
  "0.5.0": "33ecc471",
  "0.6.0": "129430a2",
} as const;
export const LAST_RELEASE = "0.6.0";

/** Returns the path of a release's binary. A variable such as OLD_DAVIT_0_2_0 can point to an existing binary. */
export async function buildOldVersion(version: keyof typeof COMMITS): Promise<string> {
  const variable = `OLD_DAVIT_${version.replaceAll(".", "_")}`;
  const given = process.env[variable];
  if (given !== undefined) return given;
  const commit = COMMITS[version];
  const binary = join(CACHE, `davit-${commit}`);
  if (existsSync(binary)) return binary;
  const found = await runCommand(["git", "-C", ROOT, "cat-file", "-e", `${commit}^{commit}`]);
  if (found.exitCode !== 0)
    throw new Error(
      `upgrades are tested from commit ${commit}, which this clone lacks: fetch the whole history (git fetch --unshallow), or name a binary of it with ${variable}`,
    );
  mkdirSync(CACHE, { recursive: true });
  // use a unique folder, because two test files may build the same version at the same time
  const source = mkdtempSync(join(CACHE, `source-${commit}-`));
  try {
    await runOrThrow(["sh", "-c", `git -C "$1" archive ${commit} | tar -x -C "$2"`, "archive", ROOT, source]);
    if (canReuseNodeModules(source)) symlinkSync(join(ROOT, "node_modules"), join(source, "node_modules"));
    else if (!installPackages(source))
      throw new Error(`npm could not install the packages of ${version}; its error is above`);
    const bun = placeBun(source);
    if (bun === undefined) throw new Error(`the packages of ${version} contain no Bun for this machine`);
    const build = ["scripts/build.ts", "--target", "linux-x64", "--out", join(source, "out")] as const;
    await runOrThrow([bun, ...build], { cwd: source, timeoutMs: 600_000 });
    renameSync(join(source, "out", "davit-linux-x64"), binary);
  } finally {
    rmSync(source, { recursive: true, force: true });
  }
  return binary;
}

/** True if every package that the old source needs is installed in the same version today. */
function canReuseNodeModules(source: string): boolean {
  const [then, now] = [source, ROOT].map((folder) => {
    const lock = JSON.parse(readFileSync(join(folder, "package-lock.json"), "utf8")) as Lock;
    const { "": _davit, ...packages } = lock.packages;
    return Object.entries(packages).map(([path, { version }]) => `${path} ${version}`);
  });
  const installed = new Set(now);
  return (then ?? []).every((one) => installed.has(one));
}

type Lock = { readonly packages: Readonly<Record<string, { readonly version: string }>> };
