// Preprocesses the command line before the parser runs: extracts --host, detects --json (for error output), rewrites
// `help`, and marks where davit's own flags end in `service exec`. Pure.

import { DavitError } from "../core/model/errors.ts";

export type PreparedArguments = {
  /** The value of --host, if given. */
  readonly host: string | undefined;
  readonly wantsJson: boolean;
  /** The remaining arguments; never empty. */
  readonly args: readonly string[];
};

const EXEC_FLAGS_WITH_VALUE = new Set(["-u", "--user", "-w", "--workdir", "--host"]);

/** Throws `invalid_input` if --host has no value. */
export function prepareArguments(argv: readonly string[]): PreparedArguments {
  const { host, rest } = extractHost(insertExecSeparator(argv));
  const davitArgs = argsBeforeSeparator(rest);
  return { host, wantsJson: davitArgs.includes("--json"), args: rewriteHelp(rest) };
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
  let index = 0;
  while (argv[index]?.startsWith("--host") === true) index += argv[index] === "--host" ? 2 : 1;
  if (argv[index] !== "service" || argv[index + 1] !== "exec") return argv;
  index += 2;
  while (argv[index]?.startsWith("-") === true) {
    if (argv[index] === "--") return argv;
    index += EXEC_FLAGS_WITH_VALUE.has(argv[index] ?? "") ? 2 : 1;
  }
  if (index + 1 >= argv.length || argv[index + 1] === "--") return argv;
  return [...argv.slice(0, index + 1), "--", ...argv.slice(index + 1)];
}
