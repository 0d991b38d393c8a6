// Builds a stand-in for the image oven/bun, which the lab cannot download: the Bun that runs the tests, with the shared
// libraries that it needs.

import { cpSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { Lab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";

export async function pushBun(lab: Lab, name: string): Promise<void> {
  const folder = mkdtempSync(join(lab.directory, "bun-"));
  try {
    await copyBun(folder);
    await lab.pushImage(name, folder, ["/bin/bun"]);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Writes the files of the image into a folder. */
export async function copyBun(folder: string): Promise<void> {
  cpSync(process.execPath, join(folder, "bin", "bun"), { dereference: true });
  const libraries = (await runOrThrow(["ldd", process.execPath])).match(/\/\S+\.so\S*/g) ?? [];
  for (const path of libraries) cpSync(path, join(folder, path), { dereference: true, recursive: true });
  mkdirSync(join(folder, "tmp"));
}
