// Suggests `davit rebalance` after a node is added or activated. Running tasks do not move to that node automatically.

import { DavitError } from "#core/base/errors.ts";
import { type CliContext, printInfo } from "../../base/context.ts";

/**
 * Prints the suggestion if a dry run would move tasks. Ignores API errors, because the calling command has already
 * succeeded.
 */
export async function suggestRebalance(context: CliContext): Promise<void> {
  try {
    const client = await context.client();
    const { moves } = await client("POST /v1/rebalance", { dryRun: true, body: {} });
    if (moves.length === 0) return;
    const tasks = moves.length === 1 ? "1 task" : `${moves.length} tasks`;
    printInfo(context, `to use all nodes better, run \`davit rebalance\`: it would move ${tasks}, and asks first`);
  } catch (error) {
    if (!(error instanceof DavitError)) throw error;
  }
}
