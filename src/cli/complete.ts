// Implements `davit __complete`, which the shell scripts of `davit completion` call. Prints the possible completions,
// one per line.

import { proposeCompletions } from "@stricli/core";
import { buildCli } from "./app.ts";
import { type CliContext, printVerbatim } from "./base/context.ts";

/**
 * The last item of `typedWords` is the word being typed, which may be empty. Never fails: after an error it prints
 * nothing.
 */
export async function complete(context: CliContext, typedWords: readonly string[]): Promise<void> {
  const app = buildCli({ withStackTraces: false, asJson: false });
  try {
    const proposals = await proposeCompletions(app, typedWords.length === 0 ? [""] : typedWords, context);
    const completions = proposals.map(({ completion }) => completion).filter((word) => word !== "--" && word !== "-h");
    if (completions.length > 0) printVerbatim(context, completions.join("\n"));
  } catch {
    // Unknown command: print nothing, so that the shell completes file names.
  }
}
