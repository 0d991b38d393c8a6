// Prepares the lab tests: builds the binary, removes leftovers of an interrupted run and prepares one lab per worker.
// Takes the labs down after the tests. The suite fails if a lab cannot be created.

import { join } from "node:path";
import type { TestProject } from "vitest/node";
import { cleanLab } from "./cluster.ts";
import { testLab } from "./lab.ts";
import { runOrThrow } from "./run-command.ts";

const ROOT = join(import.meta.dirname, "../../..");

export async function buildBinary(target: "linux-x64" | "linux-arm64"): Promise<void> {
  const build = [process.execPath, join(ROOT, "scripts", "build.ts"), "--target", target] as const;
  await runOrThrow(build, { cwd: ROOT, timeoutMs: 300_000 });
}

export async function setup({ config }: TestProject): Promise<() => Promise<void>> {
  await buildBinary("linux-x64");
  const labs = Array.from({ length: config.maxWorkers }, (_, at) => testLab(at + 1));
  for (const lab of labs) {
    await cleanLab(lab);
    await lab.prepare();
  }
  return async () => {
    for (const lab of labs) await cleanLab(lab);
  };
}
