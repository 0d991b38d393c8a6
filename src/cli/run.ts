// Runs one command line: preprocesses the arguments, finds the command, and turns errors into text and an exit code.
// Also sanitises the output of commands, so that untrusted names and messages cannot send escape sequences to the
// terminal.

import { run } from "@stricli/core";
import { buildCli } from "./app.ts";
import { prepareArguments, takeHost } from "./arguments.ts";
import { complete } from "./complete.ts";
import type { CliContext, StreamName } from "./context.ts";
import { EXIT, exitCodeOfRun } from "./exit-codes.ts";
import { clean, cleanBut } from "./render/clean.ts";
import { renderError, renderErrorAsJson } from "./render/error.ts";

export type RunSetting = {
  /** Creates the context for a value of --host. Throws `invalid_input` if it is not an address. */
  readonly contextFor: (host: string | undefined) => CliContext;
  /** Prints errors that occur before a context exists. */
  readonly writeError: (text: string) => void;
  /** Print stack traces of errors. */
  readonly withStack: boolean;
  /** Returns the coordinator's own help text, for `davit help up` and `davit --host … up --help`. */
  readonly helpOfUp: () => Promise<string>;
};

/** Resolves with the exit code; never rejects. */
export async function runOn(argv: readonly string[], setting: RunSetting): Promise<number> {
  const asJson = argv.includes("--json");
  try {
    if (argv[0] === "__complete") return await runCompletion(argv.slice(argv[1] === "--" ? 2 : 1), setting);
    const { host, wantsJson, words } = prepareArguments(argv);
    const context = withCleanOutput(setting.contextFor(host));
    if (words[0] === "up" && words.some((word) => word === "--help" || word === "-h")) {
      context.process.stdout.write(await setting.helpOfUp());
      return EXIT.ok;
    }
    await run(buildCli({ withStack: setting.withStack, asJson: wantsJson, words }), words, context);
    return exitCodeOfRun(context.process.exitCode);
  } catch (error) {
    setting.writeError(clean(`${asJson ? renderErrorAsJson(error) : renderError(error, setting.withStack)}\n`));
    return EXIT.usage;
  }
}

function withCleanOutput(context: CliContext): CliContext {
  const { process, hasColor } = context;
  const cleaned = (stream: StreamName) => ({
    write: (text: string) => process[stream].write(cleanBut(text, hasColor[stream])),
  });
  return {
    ...context,
    process: { stdout: cleaned("stdout"), stderr: cleaned("stderr"), exitCode: null },
    ask: (question, options) => context.ask(clean(question), options),
  };
}

async function runCompletion(typed: readonly string[], setting: RunSetting): Promise<number> {
  try {
    const { host, rest } = takeHost(typed);
    await complete(withCleanOutput(setting.contextFor(host)), rest);
  } catch {
    // Ignore errors: during completion, --host may be incomplete.
  }
  return EXIT.ok;
}
