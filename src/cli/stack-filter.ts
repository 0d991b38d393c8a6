// Defines the --stack flag of list commands, and the message they print when the list is empty.

import { type CliContext, say } from "./context.ts";

export const STACK_FLAG = {
  kind: "parsed",
  parse: String,
  optional: true,
  brief: "show only this stack",
  placeholder: "NAME",
} as const;

/**
 * Prints that the stack has no `pluralNoun`, or prints `clusterMessage` if no stack is given. Throws `not_found` if the
 * stack does not exist.
 */
export async function sayNone(
  context: CliContext,
  stack: string | undefined,
  nouns: string,
  otherwise: string,
): Promise<void> {
  if (stack === undefined) return say(context, otherwise);
  const client = await context.client();
  await client("GET /v1/stacks/{name}", { name: stack });
  say(context, `stack ${stack} has no ${nouns}`);
}
