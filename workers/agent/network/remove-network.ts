// Removes davit's network setup from the host when the node leaves its cluster. Every controller is run, even if others
// fail.

import { reasonOf } from "#core/base/errors.ts";
import type { NetworkController } from "#ports/node-network.ts";

/**
 * Calls `remove` on each controller, in reverse order. Prints failures to standard error, and returns the exit code.
 */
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
