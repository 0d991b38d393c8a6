// Preprocesses the command line before the parser runs: extracts --host and --context, detects --json (for error
// output), rewrites `help`, and marks where davit's own flags end in `exec`, `run` and `docker`. Pure.

import { DavitError } from "#core/base/errors.ts";
import type { ClusterFlags } from "../connection/choose-cluster.ts";
import { moveGlobalFlags, rejectUnsupportedFlags } from "./compose-arguments.ts";

export type PreparedArguments = ClusterFlags & {
  readonly wantsJson: boolean;
  /** The remaining arguments; never empty. */
  readonly args: readonly string[];
  /** The word in `davit help WORD`, which may name a command, a page of the manual, or both. */
  readonly helpTopic?: string;
};

const FLAGS_WITH_VALUE = new Set(
  "-u --user -w --workdir -e --env --index --entrypoint -p --project-name -f --file --env-file --project-directory --profile --host --context".split(
    " ",
  ),
);

/** Throws `invalid_input` if --host or --context has no value, or for a flag that only Docker Compose has. */
export function prepareArguments(argv: readonly string[]): PreparedArguments {
  const { flags, rest } = extractClusterFlags(insertDockerSeparator(insertExecSeparator(withoutComposePrefix(argv))));
  const args = moveGlobalFlags(rest);
  const davitArgs = argsBeforeSeparator(rewriteHelp(args));
  rejectUnsupportedFlags(davitArgs);
  const [command, topic, ...more] = args;
  const help =
    command === "help" && topic !== undefined && topic !== "--all" && more.length === 0 ? { helpTopic: topic } : {};
  return { ...flags, ...help, wantsJson: davitArgs.includes("--json"), args: rewriteHelp(args) };
}

/** `davit compose ps` is `davit ps`, and `davit compose up` is `davit deploy`. */
function withoutComposePrefix(argv: readonly string[]): readonly string[] {
  const index = skipFlags(argv, 0);
  if (argv[index] !== "compose") return argv;
  const rest = argv.toSpliced(index, 1);
  const commandIndex = skipFlags(rest, index);
  return rest[commandIndex] === "up" ? rest.with(commandIndex, "deploy") : rest;
}

/** `davit` alone shows the help, and `davit help node` is the same as `davit node --help`. */
function rewriteHelp(args: readonly string[]): readonly string[] {
  if (args.length === 0) return ["--help"];
  if (args[0] === "help") return rewriteHelp([...args.slice(1), "--help"]);
  const own = argsBeforeSeparator(args);
  if (!own.includes("--all") || !(own.includes("--help") || own.includes("-h"))) return args;
  // The parser knows `--help --all` as one flag.
  return [...own.filter((arg) => !["--all", "--help", "-h"].includes(arg)), "--help-all"];
}

/** The arguments before `--`. */
function argsBeforeSeparator(argv: readonly string[]): readonly string[] {
  const end = argv.indexOf("--");
  return end === -1 ? argv : argv.slice(0, end);
}

/**
 * Removes `--host` and `--context` with their values from the arguments. They can be anywhere before `--`. `davit
 * function deploy` has its own `--host` flag, which is not removed. Throws `invalid_input` if a flag has no value.
 */
export function extractClusterFlags(argv: readonly string[]): {
  readonly flags: ClusterFlags;
  readonly rest: readonly string[];
} {
  const context = extractFlag(argv, "--context", "write --context NAME; `davit context ls` lists the names");
  const hasOwnHostFlag = context.rest[0] === "function" && context.rest[1] === "deploy";
  const host = hasOwnHostFlag
    ? { value: undefined, rest: context.rest }
    : extractFlag(context.rest, "--host", "write --host ssh://user@host, --host https://host, or the path of a socket");
  return { flags: { host: host.value, contextName: context.value }, rest: host.rest };
}

function extractFlag(
  argv: readonly string[],
  flag: string,
  hint: string,
): { readonly value: string | undefined; readonly rest: readonly string[] } {
  const index = argsBeforeSeparator(argv).findIndex((arg) => arg === flag || arg.startsWith(`${flag}=`));
  if (index === -1) return { value: undefined, rest: argv };
  const isInline = argv[index] !== flag;
  const value = isInline ? argv[index]?.slice(flag.length + 1) : argv[index + 1];
  if (value === undefined || value === "" || value.startsWith("--"))
    throw new DavitError("invalid_input", `${flag} needs a value`, { hint });
  return { value, rest: [...argv.slice(0, index), ...argv.slice(index + (isInline ? 1 : 2))] };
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

/** All arguments after `docker` are for the docker command, unless they name one of davit's own subcommands. */
function insertDockerSeparator(argv: readonly string[]): readonly string[] {
  const index = skipFlags(argv, 0);
  if (argv[index] !== "docker") return argv;
  if (argv.length === index + 1) return [...argv, "--help"];
  const start = index + (argv[index + 1] === "command" ? 2 : 1);
  const isOwn = ["serve", "--help", "-h", "--"].includes(argv[start] ?? "");
  return isOwn ? argv : [...argv.slice(0, index + 1), "command", "--", ...argv.slice(start)];
}

/** Returns the index of the first argument that is neither a flag nor a flag's value. The search begins at `start`. */
function skipFlags(argv: readonly string[], start: number): number {
  let index = start;
  while (argv[index]?.startsWith("-") === true && argv[index] !== "--")
    index += FLAGS_WITH_VALUE.has(argv[index] ?? "") ? 2 : 1;
  return index;
}
