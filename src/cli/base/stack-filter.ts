// Defines the --stack flag of list commands, and the message they print when the list is empty.

import { type CliContext, printResult } from "./context.ts";
import { stringFlag } from "./flags.ts";

export const STACK_FLAG = stringFlag("NAME", "show only this stack");

/**
 * Prints a message such as "stack shop has no services". If no stack is given, prints `messageWithoutStack` instead.
 * Throws `not_found` if the stack does not exist.
 */
export async function printEmptyList(
  context: CliContext,
  stack: string | undefined,
  pluralNoun: string,
  messageWithoutStack: string,
): Promise<void> {
  if (stack === undefined) return printResult(context, messageWithoutStack);
  const client = await context.client();
  await client("GET /v1/stacks/{name}", { name: stack });
  printResult(context, `stack ${stack} has no ${pluralNoun}`);
}
