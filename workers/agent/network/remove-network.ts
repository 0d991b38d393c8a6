// Removes davit's network setup from the host when the node leaves its cluster. Every controller is run, even if others
// fail.

import { reasonOf } from "../../../src/core/model/errors.ts";
import type { NetworkController } from "../../../src/ports/node-network.ts";

/** Runs the controllers' removal in reverse order. Returns the exit code, and prints failures to standard error. */
export async function removeNetwork(controllers: readonly NetworkController[]): Promise<number> {
  let exitCode = 0;
  for (const controller of controllers.toReversed()) {
    try {
      await controller.remove();
    } catch (error) {
      exitCode = 1;
      process.stderr.write(`davit: remove ${controller.name}: ${reasonOf(error)}\n`);
    }
  }
  return exitCode;
}
