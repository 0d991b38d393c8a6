// Preprocesses the command line before the parser runs: extracts --host, detects --json (for error output), rewrites
// `help`, and marks where davit's own flags end in `exec` and `run`. Pure.

import { DavitError } from "../core/model/errors.ts";
import { moveGlobalFlags, rejectUnsupportedFlags } from "./compose-arguments.ts";

export type PreparedArguments = {
  /** The value of --host, if given. */
  readonly host: string | undefined;
  readonly wantsJson: boolean;
  /** The remaining arguments; never empty. */
  readonly args: readonly string[];
};

const EXEC_FLAGS_WITH_VALUE = new Set(
  "-u --user -w --workdir -e --env --index --entrypoint -p --project-name -f --file --env-file --project-directory --profile --host".split(
    " ",
  ),
);

/** Throws `invalid_input` if --host has no value, or for a flag that only Docker Compose has. */
export function prepareArguments(argv: readonly string[]): PreparedArguments {
  const { host, rest } = extractHost(insertExecSeparator(argv));
  const args = moveGlobalFlags(rest);
  const davitArgs = argsBeforeSeparator(args);
  rejectUnsupportedFlags(davitArgs);
  return { host, wantsJson: davitArgs.includes("--json"), args: rewriteHelp(args) };
}

/** `davit` alone shows the help, and `davit help node` is the same as `davit node --help`. */
function rewriteHelp(args: readonly string[]): readonly string[] {
  if (args.length === 0) return ["--help"];
  return args[0] === "help" ? [...args.slice(1), "--help"] : args;
}

/** The arguments before `--`. */
function argsBeforeSeparator(argv: readonly string[]): readonly string[] {
  const end = argv.indexOf("--");
  return end === -1 ? argv : argv.slice(0, end);
}

/**
 * Removes --host and its value from the arguments. It can be anywhere before `--`, but after `function deploy` it is
 * that command's own flag. Throws `invalid_input` if it has no value.
 */
export function extractHost(argv: readonly string[]): {
  readonly host: string | undefined;
  readonly rest: readonly string[];
} {
  const index = argsBeforeSeparator(argv).findIndex((arg) => arg === "--host" || arg.startsWith("--host="));
  if (index === -1 || (argv[0] === "function" && argv[1] === "deploy")) return { host: undefined, rest: argv };
  const isInline = argv[index] !== "--host";
  const host = isInline ? argv[index]?.slice("--host=".length) : argv[index + 1];
  if (host === undefined || host === "" || host.startsWith("--"))
    throw new DavitError("invalid_input", "--host needs a value", {
      hint: "write --host ssh://user@host, --host https://host, or the path of a socket",
    });
  return { host, rest: [...argv.slice(0, index), ...argv.slice(index + (isInline ? 1 : 2))] };
}

/**
 * In `service exec -it web ls -la`, the arguments after the service name are the command to run in the container.
 * Inserts `--` before them.
 */
function insertExecSeparator(argv: readonly string[]): readonly string[] {
  const commandIndex = skipFlags(argv, 0);
  const words = [["service", "exec"], ["exec"], ["run"]].find((command) =>
    command.every((word, offset) => argv[commandIndex + offset] === word),
  );
  if (words === undefined) return argv;
  const index = skipFlags(argv, commandIndex + words.length);
  if (index + 1 >= argv.length || argv[index] === "--" || argv[index + 1] === "--") return argv;
  return [...argv.slice(0, index + 1), "--", ...argv.slice(index + 1)];
}

/** Returns the index of the first argument from `start` on that is neither a flag nor a flag's value. */
function skipFlags(argv: readonly string[], start: number): number {
  let index = start;
  while (argv[index]?.startsWith("-") === true && argv[index] !== "--")
    index += EXEC_FLAGS_WITH_VALUE.has(argv[index] ?? "") ? 2 : 1;
  return index;
}
