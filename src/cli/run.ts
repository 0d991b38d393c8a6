// Runs one command line: preprocesses the arguments, finds the command, and turns errors into text and an exit code.
// Also sanitises the output of commands, so that untrusted names and messages cannot send escape sequences to the
// terminal.

import { run } from "@stricli/core";
import { buildCli } from "./app.ts";
import { prepareArguments, extractClusterFlags } from "./arguments/arguments.ts";
import type { CliContext, StreamName } from "./base/context.ts";
import { EXIT, exitCodeFromStricli } from "./base/exit-codes.ts";
import { sanitize, sanitizeKeepingColors } from "./base/sanitize.ts";
import { complete } from "./complete.ts";
import { type ClusterFlags, isNamedOrRemote } from "./connection/choose-cluster.ts";
import { preferComposeFileCluster } from "./operations/load/compose-files.ts";
import { followingCoordinators } from "./operations/standby/follow.ts";
import { renderError, renderErrorAsJson } from "./render/error.ts";

export type RunOptions = {
  /** Creates the `CliContext` for the cluster that the flags `--host` and `--context` select. */
  readonly contextFor: (flags: ClusterFlags) => CliContext;
  /** Prints errors that occur before a `CliContext` exists. */
  readonly writeError: (text: string) => void;
  /** The width of the terminal that shows errors. Undefined for a pipe. */
  readonly errorColumns: number | undefined;
  /** Print stack traces of errors. */
  readonly showStackTrace: boolean;
  /** Returns the coordinator's own help text, for `davit help up` and `davit --host … up --help`. */
  readonly upCommandHelp: () => Promise<string>;
};

/** Resolves with the exit code; never rejects. */
export async function runCommandLine(argv: readonly string[], options: RunOptions): Promise<number> {
  const asJson = argv.includes("--json");
  const { showStackTrace, errorColumns } = options;
  try {
    if (argv[0] === "__complete") return await runCompletion(argv.slice(argv[1] === "--" ? 2 : 1), options);
    const { wantsJson, args, helpTopic, ...flags } = prepareArguments(argv);
    const context = withSanitizedOutput(options.contextFor(flags));
    if (args[0] === "up" && args.some((arg) => ["--help", "--help-all", "-h"].includes(arg))) {
      context.process.stdout.write(await options.upCommandHelp());
      return EXIT.ok;
    }
    const app = buildCli({ withStackTraces: showStackTrace, asJson: wantsJson, errorColumns, args });
    if (helpTopic !== undefined) {
      const { renderTopic } = await import("./help/topics.ts");
      const text = renderTopic(helpTopic, app.root);
      if (text !== undefined) {
        context.process.stdout.write(text);
        return EXIT.ok;
      }
    }
    // The cluster named in this folder's Compose file becomes the default, except for `davit context`.
    if (args[0] !== "context") await preferComposeFileCluster(context);
    await followingCoordinators(context, (followed) => run(app, args, followed));
    return exitCodeFromStricli(context.process.exitCode);
  } catch (error) {
    const text = asJson ? renderErrorAsJson(error) : renderError(error, showStackTrace, errorColumns);
    options.writeError(sanitize(`${text}\n`));
    return EXIT.usage;
  }
}

function withSanitizedOutput(context: CliContext): CliContext {
  const { process, hasColor } = context;
  const sanitizedStream = (stream: StreamName) => ({
    write: (text: string) => process[stream].write(sanitizeKeepingColors(text, hasColor[stream])),
  });
  return {
    ...context,
    process: { stdout: sanitizedStream("stdout"), stderr: sanitizedStream("stderr"), exitCode: null },
    prompt: (question, options) => {
      // If the user may have several clusters, the question starts with the name of the cluster in use.
      const cluster = context.cluster.currentIfSelected;
      const prefix = cluster !== undefined && isNamedOrRemote(cluster) ? `[${cluster.name ?? cluster.host}] ` : "";
      return context.prompt(sanitize(prefix + question), options);
    },
  };
}

async function runCompletion(typedWords: readonly string[], options: RunOptions): Promise<number> {
  try {
    const { flags, rest } = extractClusterFlags(typedWords);
    await complete(withSanitizedOutput(options.contextFor(flags)), rest);
  } catch {
    // Ignore errors: during completion, --host may be incomplete.
  }
  return EXIT.ok;
}
