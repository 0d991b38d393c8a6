// Removes davit's network setup from the host when the node leaves its cluster. Every controller is run, even if others
// fail.

import { reasonOf } from "../../../src/core/model/errors.ts";
import type { NetworkPart } from "../../../src/ports/node-network.ts";

/** Runs the controllers' removal in reverse order. Returns the exit code, and prints failures to standard error. */
export async function removeNetwork(parts: readonly NetworkPart[]): Promise<number> {
  let failed = 0;
  for (const part of parts.toReversed()) {
    try {
      await part.remove();
    } catch (error) {
      failed = 1;
      process.stderr.write(`davit: remove ${part.name}: ${reasonOf(error)}\n`);
    }
  }
  return failed;
}
