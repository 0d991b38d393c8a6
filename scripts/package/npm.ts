// Builds the npm package from the binaries and a small launcher that starts the right one. Installing it needs no build
// step and runs no scripts.

import { readFile } from "node:fs/promises";
import { join } from "node:path";
import packageJson from "../../package.json" with { type: "json" };
import type { Entry, Packer } from "./archive.ts";

const BIN = packageJson.bin.davit;

/** `binaries` have the same names as in dist/. `texts` are placed next to package.json. */
export async function npmPackage(
  binaries: readonly Entry[],
  texts: readonly Entry[],
  packer: Packer,
): Promise<Uint8Array> {
  const { name, version, description, license, type, bin, engines } = packageJson;
  const manifest = { name, version, description, license, type, bin, os: ["linux", "darwin"], engines };
  const start = await readFile(join(import.meta.dirname, "..", "..", BIN));
  const files: readonly Entry[] = [
    { kind: "file", path: "package.json", content: Buffer.from(`${JSON.stringify(manifest, undefined, 2)}\n`) },
    { kind: "file", path: BIN, content: start, isExecutable: true },
    ...binaries.map((entry) => ({ ...entry, path: `dist/${entry.path}` })),
    ...texts,
  ];
  return packer.tarGz(files.map((entry) => ({ ...entry, path: `package/${entry.path}` })));
}
