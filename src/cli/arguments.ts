// Preprocesses the command line before the parser runs: extracts --host, detects --json (for error output), rewrites
// `help`, and marks where davit's own flags end in `service exec`. Pure.

import { DavitError } from "../core/model/errors.ts";

export type PreparedArguments = {
  /** The value of --host, if given. */
  readonly host: string | undefined;
  readonly wantsJson: boolean;
  /** The remaining arguments; never empty. */
  readonly words: readonly string[];
};

const EXEC_FLAGS_WITH_VALUE = new Set(["-u", "--user", "-w", "--workdir", "--host"]);

/** Throws `invalid_input` if --host has no value. */
export function prepareArguments(argv: readonly string[]): PreparedArguments {
  const { host, rest } = takeHost(escapeExec(argv));
  const own = ownWords(rest);
  return { host, wantsJson: own.includes("--json"), words: asHelp(rest) };
}

/** `davit` alone shows the help, and `davit help node` is the same as `davit node --help`. */
function asHelp(words: readonly string[]): readonly string[] {
  if (words.length === 0) return ["--help"];
  return words[0] === "help" ? [...words.slice(1), "--help"] : words;
}

/** The arguments before `--`. */
function ownWords(argv: readonly string[]): readonly string[] {
  const end = argv.indexOf("--");
  return end === -1 ? argv : argv.slice(0, end);
}

/**
 * Removes --host and its value from the arguments. It can be anywhere before `--`, but after `function deploy` it is
 * that command's own flag. Throws `invalid_input` if it has no value.
 */
export function takeHost(argv: readonly string[]): {
  readonly host: string | undefined;
  readonly rest: readonly string[];
} {
  const at = ownWords(argv).findIndex((word) => word === "--host" || word.startsWith("--host="));
  if (at === -1 || (argv[0] === "function" && argv[1] === "deploy")) return { host: undefined, rest: argv };
  const isInline = argv[at] !== "--host";
  const host = isInline ? argv[at]?.slice("--host=".length) : argv[at + 1];
  if (host === undefined || host === "" || host.startsWith("--"))
    throw new DavitError("invalid_input", "--host needs a value", {
      wayOut: "write --host ssh://user@host, --host https://host, or the path of a socket",
    });
  return { host, rest: [...argv.slice(0, at), ...argv.slice(at + (isInline ? 1 : 2))] };
}

/**
 * In `service exec -it web ls -la`, the arguments after the service name are the command to run in the container.
 * Inserts `--` before them.
 */
function escapeExec(argv: readonly string[]): readonly string[] {
  let at = 0;
  while (argv[at]?.startsWith("--host") === true) at += argv[at] === "--host" ? 2 : 1;
  if (argv[at] !== "service" || argv[at + 1] !== "exec") return argv;
  at += 2;
  while (argv[at]?.startsWith("-") === true) {
    if (argv[at] === "--") return argv;
    at += EXEC_FLAGS_WITH_VALUE.has(argv[at] ?? "") ? 2 : 1;
  }
  if (at + 1 >= argv.length || argv[at + 1] === "--") return argv;
  return [...argv.slice(0, at + 1), "--", ...argv.slice(at + 1)];
}
