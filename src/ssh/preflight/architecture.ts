// Defines the CPU architectures that davit has binaries for. Has no side effects.

import { invariant } from "#core/base/invariant.ts";
import type { HostFacts } from "./facts.ts";

/** An architecture, spelled as in the file names of davit's binaries. */
export type Architecture = "x64" | "arm64";

/** Maps a machine name from `uname -m` or Docker to an architecture. Returns undefined if it is unsupported. */
export function architectureOf(machine: string): Architecture | undefined {
  if (machine === "x86_64" || machine === "amd64") return "x64";
  return machine === "aarch64" || machine === "arm64" ? "arm64" : undefined;
}

/** Returns the architecture of a host that has passed the preflight check, which rejects unsupported ones. */
export function architectureOfHost({ architecture: machine }: HostFacts): Architecture {
  const architecture = architectureOf(machine);
  invariant(architecture !== undefined, `the preflight check accepted the unsupported machine ${machine}`);
  return architecture;
}
