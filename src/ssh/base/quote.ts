// Quotes commands for a remote POSIX shell. This is the only place that turns an argv into a command line.

import { assertNever } from "#core/base/invariant.ts";
import { quoteWord } from "#core/base/shell-word.ts";

/** How to get root access: logged in as root, sudo without a password, or sudo with a password on standard input. */
export type RootAccess = "is-root" | "sudo" | "sudo-password";

/** Returns a command line that a POSIX shell splits into exactly this argv. */
export function quoteArgv(argv: readonly string[]): string {
  return argv.map(quoteWord).join(" ");
}

/**
 * Returns the argv that runs `argv` as root. `-k` makes sudo ignore cached credentials, so that it always consumes a
 * password that is sent. Otherwise the command would read the password as its input. LC_ALL=C keeps sudo's messages in
 * English, because root-access.ts parses them.
 */
export function rootArgv(access: RootAccess, argv: readonly string[]): readonly string[] {
  switch (access) {
    case "is-root":
      return argv;
    case "sudo":
      return ["env", "LC_ALL=C", "sudo", "-k", "-n", "--", ...argv];
    case "sudo-password":
      return ["env", "LC_ALL=C", "sudo", "-k", "-S", "-p", "", "--", ...argv];
    default:
      return assertNever(access);
  }
}
