// Builds the image of origin.c, a static test server that supports keep-alive, reports the client's address and shuts
// down gracefully.

import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { Lab } from "../lab.ts";
import { runOrThrow } from "../run-command.ts";

/**
 * Compiles the program and pushes its image to the lab's registry. Returns the program's path, for use on hosts and on
 * this machine.
 */
export async function pushOrigin(lab: Lab): Promise<string> {
  const files = join(lab.directory, "origin");
  const program = join(files, "bin", "origin");
  mkdirSync(join(files, "bin"), { recursive: true });
  await runOrThrow(["gcc", "-O2", "-static", "-pthread", "-o", program, join(import.meta.dirname, "origin.c")]);
  await lab.pushImage("origin:1", files, ["/bin/origin"]);
  return program;
}

export function originImage(lab: Lab): string {
  return `${lab.registry}/origin:1`;
}
