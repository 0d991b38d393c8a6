// Builds dist/packages/ reproducibly: Debian packages, an archive for each platform, an npm package and SHA256SUMS.
// Each package contains the agents for both Linux architectures, because the coordinator uploads them to its nodes.
// Usage: bun scripts/package.ts [--revision N], where N is the Debian revision.

import { createHash } from "node:crypto";
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { parseArgs } from "node:util";
import packageJson from "../package.json" with { type: "json" };
import { type Entry, Packer } from "./package/archive.ts";
import { debianPackage } from "./package/debian.ts";
import { npmPackage } from "./package/npm.ts";

const ROOT = join(import.meta.dirname, "..");
const DIST = join(ROOT, "dist");
const OUT = join(DIST, "packages");
const AGENTS = [
  { platform: "linux-x64", architecture: "amd64" },
  { platform: "linux-arm64", architecture: "arm64" },
] as const;
const PLATFORMS = [...AGENTS.map(({ platform }) => platform), "darwin-arm64", "darwin-x64"] as const;

type Binaries = ReadonlyMap<string, Uint8Array>;

async function main(): Promise<number> {
  const { values } = parseArgs({ options: { revision: { type: "string", default: "1" } } });
  if (!/^[0-9]+$/.test(values.revision)) {
    console.error(`package: '${values.revision}' is not the number of a revision`);
    return 2;
  }
  const build = [process.execPath, join(ROOT, "scripts", "build.ts")];
  if (Bun.spawnSync(build, { stdout: "inherit", stderr: "inherit" }).exitCode !== 0) return 1;
  // Remove the leftovers of an earlier version or an aborted run.
  await rm(OUT, { recursive: true, force: true });
  await mkdir(OUT, { recursive: true });
  const sums = await writePackages(values.revision);
  await writeFile(join(OUT, "SHA256SUMS"), sums.join(""));
  return 0;
}

async function writePackages(revision: string): Promise<readonly string[]> {
  const { version } = packageJson;
  const binaries: Binaries = new Map(
    await Promise.all(
      PLATFORMS.map(async (platform) => [platform, await readFile(join(DIST, `davit-${platform}`))] as const),
    ),
  );
  const licenses = await readFile(join(DIST, "LICENSES.txt"));
  const texts: readonly Entry[] = [
    { kind: "file", path: "LICENSE", content: await readFile(join(ROOT, "LICENSE")) },
    { kind: "file", path: "LICENSES.txt", content: licenses },
    { kind: "file", path: "README.md", content: await readFile(join(ROOT, "README.md")) },
  ];
  const packer = new Packer();
  const sums: string[] = [];
  for (const platform of PLATFORMS) {
    const folder = `davit-${version}-${platform}`;
    const files = [...programsFor(platform, binaries), ...texts];
    const archive = packer.tarGz(files.map((entry) => ({ ...entry, path: `${folder}/${entry.path}` })));
    sums.push(await write(`${folder}.tar.gz`, archive));
  }
  for (const { platform, architecture } of AGENTS) {
    const input = {
      version: `${version}-${revision}`,
      architecture,
      binaries: programsFor(platform, binaries),
      licenses,
    };
    sums.push(await write(`davit_${input.version}_${architecture}.deb`, await debianPackage(input, packer)));
  }
  const all = PLATFORMS.map((platform) => program(`davit-${platform}`, platform, binaries));
  sums.push(await write(`davit-${version}.tgz`, await npmPackage(all, texts, packer)));
  return sums;
}

/**
 * The coordinator uses its own binary as the agent for hosts of the same platform. It finds the other agents in the
 * same folder.
 */
function programsFor(platform: string, binaries: Binaries): readonly Entry[] {
  const others = AGENTS.filter((agent) => agent.platform !== platform);
  return [
    program("davit", platform, binaries),
    ...others.map((agent) => program(`davit-${agent.platform}`, agent.platform, binaries)),
  ];
}

function program(path: string, platform: string, binaries: Binaries): Entry {
  const content = binaries.get(platform);
  if (content === undefined) throw new Error(`davit for ${platform} was not built`);
  return { kind: "file", path, content, isExecutable: true };
}

/** Writes a package and returns its line for SHA256SUMS. */
async function write(name: string, content: Uint8Array): Promise<string> {
  await writeFile(join(OUT, name), content);
  console.log(`package: ${name}, ${(content.length / 1e6).toFixed(0)} MB`);
  return `${createHash("sha256").update(content).digest("hex")}  ${name}\n`;
}

process.exitCode = await main();
