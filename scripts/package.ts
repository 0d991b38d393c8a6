// Builds davit for all platforms, and writes the files of a release to dist/packages/, reproducibly.
// Usage: bun scripts/package.ts [--revision N] [--url ADDRESS]
// N is the Debian revision. ADDRESS is where the folder will be served; its install.sh then downloads from there.

import { readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { Packer } from "./package/archive.ts";
import { PLATFORMS, writeReleaseFolder } from "./package/folder.ts";
import { signatureFault } from "./package/mac-signature.ts";

const ROOT = join(import.meta.dirname, "..");
const DIST = join(ROOT, "dist");
const OUT = join(DIST, "packages");
/** install.sh holds the address in single quotes, and appends the names of files. */
const FOLDER_URL = /^https?:\/\/[^\s'?#]+$/;

async function main(): Promise<number> {
  const { revision, url } = parseArgs({
    options: { revision: { type: "string", default: "1" }, url: { type: "string", default: "" } },
  }).values;
  if (!/^[0-9]+$/.test(revision)) {
    console.error(`package: '${revision}' is not the number of a revision`);
    return 2;
  }
  if (url !== "" && !FOLDER_URL.test(url)) {
    console.error(`package: ${url} is not the address of a folder: write https://HOST/PATH, without spaces, ', ? or #`);
    return 2;
  }
  const build = [process.execPath, join(ROOT, "scripts", "build.ts")];
  if (Bun.spawnSync(build, { stdout: "inherit", stderr: "inherit" }).exitCode !== 0) return 1;
  // Remove the leftovers of an earlier version or an aborted run.
  rmSync(OUT, { recursive: true, force: true });
  const binaries = new Map(PLATFORMS.map((platform) => [platform, readFileSync(join(DIST, `davit-${platform}`))]));
  for (const [platform, binary] of binaries) {
    const fault = platform.startsWith("darwin-") ? signatureFault(binary) : undefined;
    if (fault === undefined) continue;
    const hint = platform === "darwin-x64" ? ". Install llvm-objcopy (apt-get install llvm), and try again" : "";
    console.error(`package: macOS may refuse davit-${platform}: ${fault}${hint}`);
    return 1;
  }
  const licenses = readFileSync(join(DIST, "LICENSES.txt"));
  await writeReleaseFolder(OUT, { binaries, licenses, debianRevision: revision, url }, new Packer());
  for (const name of readdirSync(OUT).sort())
    console.log(`package: ${name}, ${(statSync(join(OUT, name)).size / 1e6).toFixed(1)} MB`);
  return 0;
}

process.exitCode = await main();
