// Prepares shell scripts to run on hosts. The scripts are `.sh` files that are imported as text, so that shellcheck can
// check them. They receive values only as arguments and variables.

import { quoteWord } from "#core/base/shell-word.ts";

/** A script or another file to write on a host. */
export type HostFile = { readonly path: string; readonly mode: number; readonly content: string };

/** Returns the script with these shell variables assigned after its first line, the `#!` line. */
export function withVariables(script: string, variables: Readonly<Record<string, string | number>>): string {
  const [interpreter = "", ...lines] = script.split("\n");
  const assignments = Object.entries(variables).map(([name, value]) => `${name}=${quoteWord(String(value))}`);
  return [interpreter, ...assignments, ...lines].join("\n");
}

/** Returns the command that runs a script. `name` appears in the shell's error messages. */
export function scriptArgv(name: string, script: string, ...args: readonly string[]): readonly string[] {
  return ["sh", "-c", script, name, ...args];
}

/** Returns the last non-empty line of the output, where tools usually print their error. */
export function lastLine(output: string): string {
  return output.trim().split("\n").at(-1)?.trim() || "there is no error message";
}
