// Lists the commands of the real command tree with their flags, for the reference and for the checks of the manual.

import type { Command, RouteMap } from "@stricli/core";
import { buildCli } from "#cli/app.ts";
import type { CliContext } from "#cli/base/context.ts";
import { flagRow } from "#cli/help/help.ts";

export type Target = Command<CliContext> | RouteMap<CliContext>;
/** `names` is the flag with its short form, such as ["-f", "--file"]. `usage` is "--file FILE". */
export type FlagEntry = {
  readonly names: readonly string[];
  readonly usage: string;
  readonly text: string;
  readonly isHidden: boolean;
};
/** `name` is what follows "davit", such as "node add". */
export type CommandEntry = { readonly name: string; readonly command: Command<CliContext> };

export const ROOT_COMMAND: Target = buildCli({ withStackTraces: false, asJson: false }).root;

/** Returns the commands that `--help --all` shows, in its order. */
export function visibleCommands(target: Target = ROOT_COMMAND, words: readonly string[] = []): readonly CommandEntry[] {
  if (!("getAllEntries" in target)) return [{ name: words.join(" "), command: target }];
  return target
    .getAllEntries()
    .filter(({ hidden }) => !hidden)
    .flatMap(({ name, target: below }) => visibleCommands(below, [...words, name["convert-camel-to-kebab"]]));
}

export function flagsOf({ parameters }: Command<CliContext>): readonly FlagEntry[] {
  return Object.entries(parameters.flags ?? {}).map(([name, flag]) => {
    const [row, text] = flagRow(name, flag, parameters.aliases ?? {});
    const names = row.split(" ").filter((word) => word.startsWith("-"));
    return { names, usage: row.slice(row.indexOf("--")), text, isHidden: flag.hidden === true };
  });
}
