// Finds the binaries for an upgrade. The main binary is the file given with `--binary`, or else the running binary.
// Binaries for other CPU architectures are looked up in the same folder.

import { closeSync, existsSync, openSync, readSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import type { Architecture } from "#ssh/preflight/architecture.ts";

/** A binary to install. */
export type TargetBinary = { readonly path: string; readonly sha256: string; readonly bytes: number };

/** Returns the path of the Linux binary for an architecture, if there is one. `binaryFlag` is the value of --binary. */
export function findBinary(
  architecture: Architecture,
  binaryFlag: string | undefined,
  cwd: string,
): string | undefined {
  const mainBinary = resolve(cwd, binaryFlag ?? process.execPath);
  if (binaryFlag !== undefined && !existsSync(mainBinary))
    throw new DavitError("invalid_input", `cannot upgrade: there is no file ${mainBinary}`);
  const matchesArchitecture = readElfArchitecture(mainBinary) === architecture;
  const siblingBinary = join(dirname(mainBinary), `davit-linux-${architecture}`);
  return matchesArchitecture ? mainBinary : existsSync(siblingBinary) ? siblingBinary : undefined;
}

/** Reads the architecture from the ELF header of a Linux program (see elf(5)). Returns undefined for other files. */
function readElfArchitecture(path: string): Architecture | undefined {
  const header = Buffer.alloc(20);
  const fd = openSync(path, "r");
  readSync(fd, header);
  closeSync(fd);
  if (header.toString("latin1", 1, 4) !== "ELF") return undefined;
  return { 62: "x64", 183: "arm64" }[header.readUInt16LE(18)] as Architecture | undefined;
}
