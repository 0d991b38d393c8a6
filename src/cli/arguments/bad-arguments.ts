// Converts errors of the argument parser (stricli) to davit errors with a clear message and a hint. Pure.

import {
  AliasNotFoundError,
  ArgumentParseError,
  EnumValidationError,
  FlagNotFoundError,
  UnexpectedFlagError,
  UnexpectedPositionalError,
  UnsatisfiedFlagError,
  UnsatisfiedPositionalError,
} from "@stricli/core";
import { closestMatch } from "#core/base/closest-match.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";

/**
 * Converts a parser error to a `DavitError` with a hint. Errors thrown by davit's own value parsers are returned
 * unchanged. `args` is the whole command line.
 */
export function toArgumentError(error: unknown, args: readonly string[]): DavitError {
  if (error instanceof ArgumentParseError && error.exception instanceof DavitError) return error.exception;
  return new DavitError("invalid_input", messageOf(error, args), { hint: hintFor(error, args) });
}

function hintFor(error: unknown, args: readonly string[]): string {
  if (error instanceof UnsatisfiedPositionalError)
    return `write \`davit ${[...args, missingArguments(error)].join(" ")}\``;
  if (error instanceof UnexpectedPositionalError && /\.ya?ml$/.test(error.input))
    return "use -f to name a Compose file";
  return "add --help to see the arguments and flags";
}

function messageOf(error: unknown, args: readonly string[]): string {
  if (error instanceof FlagNotFoundError) {
    const suggestion = closestMatch(error.input, error.corrections);
    return `there is no flag ${flagName(error.input)}${suggestion === undefined ? "" : `; did you mean ${flagName(suggestion)}?`}`;
  }
  if (error instanceof AliasNotFoundError) return `there is no flag -${error.input}`;
  if (error instanceof EnumValidationError)
    return `'${error.input}' is not valid for ${flagName(error.externalFlagName)}: use ${formatChoices(error.values)}`;
  if (error instanceof UnsatisfiedFlagError) {
    const name = flagName(error.externalFlagName);
    return `${name} ${args.includes(name) ? "needs a value" : "is missing"}`;
  }
  if (error instanceof UnexpectedFlagError) return `${flagName(error.externalFlagName)} can be given only once`;
  // A URL may contain a password or a token.
  if (error instanceof UnexpectedPositionalError)
    return `unexpected argument '${error.input.replace(/:\/\/.*/s, "://…")}'`;
  if (error instanceof UnsatisfiedPositionalError) return `${missingArguments(error)} is missing`;
  return `invalid arguments: ${reasonOf(error)}`;
}

/**
 * Returns the names of the missing arguments. One placeholder can name several arguments, such as "SERVICE COMMAND".
 */
function missingArguments({ placeholder, limit: [, providedCount] = [0, 0] }: UnsatisfiedPositionalError): string {
  return placeholder.split(" ").slice(providedCount).join(" ") || placeholder;
}

/** Returns a flag as the user types it: "--dry-run" for `dryRun`. */
export function flagName(name: string): string {
  return `--${name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

/** Formats choices as "a, b or c". */
export function formatChoices(choices: readonly string[]): string {
  return choices.length < 2 ? choices.join("") : `${choices.slice(0, -1).join(", ")} or ${choices.at(-1)}`;
}
