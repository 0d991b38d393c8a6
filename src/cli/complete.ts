// Implements `davit __complete`, which the shell scripts of `davit completion` call. Prints the possible completions,
// one per line.

import { proposeCompletions } from "@stricli/core";
import { buildCli } from "./app.ts";
import { type CliContext, say } from "./context.ts";

/**
 * The last item of `typedWords` is the word being typed, which may be empty. Never fails: after an error it prints
 * nothing.
 */
export async function complete(context: CliContext, typed: readonly string[]): Promise<void> {
  const app = buildCli({ withStack: false, asJson: false });
  try {
    const found = await proposeCompletions(app, typed.length === 0 ? [""] : typed, context);
    const words = found.map(({ completion }) => completion).filter((word) => word !== "--" && word !== "-h");
    if (words.length > 0) say(context, words.join("\n"));
  } catch {
    // Unknown command: print nothing, so that the shell completes file names.
  }
}
